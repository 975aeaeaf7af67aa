# Each machine's user-data: the same text, byte for byte, as from `swarmer cloud-init`, plus `settings` at the end.

locals {
  # A machine of an autoscaling group gets its name from its host.
  anonymous = { name = null, role = "worker" }
  nodes     = merge({ for machine in local.named : machine.name => { name = machine.name, role = machine.role } }, { "" = local.anonymous })

  config_path  = "/etc/swarmer/swarmer.yaml"
  site_path    = "/etc/swarmer/site.yaml"
  private_file = "    owner: root:root\n    permissions: \"0600\"\n    content: |"

  more = {
    server = merge(var.settings, var.server_settings)
    worker = merge(var.settings, {})
  }
  token = {
    server = var.server_token
    worker = var.worker_token
  }

  swarmer_yaml = { for key, machine in local.nodes : key => join("\n", concat(
    ["stack: ${local.stack}", "dc: ${local.dc}"],
    machine.name == null ? [] : ["name: ${machine.name}"],
    ["role: ${machine.role}"],
    machine.role == "server" ? ["expect: ${local.voters}"] : [],
    ["admin_network: ${local.network}", "join:"],
    [for source in local.join : can(regex("^[0-9.]+$", source)) ? "  - ${source}" : "  - ${jsonencode(source)}"],
    ["token: ${jsonencode(try(local.token[machine.role], ""))}"],
    [for section, value in local.agent : "${section}: ${jsonencode(value)}" if !can(local.more[machine.role][section])],
    try(length(local.more[machine.role]), 0) == 0 ? [] : split("\n", trimspace(yamlencode(local.more[machine.role]))),
  )) }

  user_data = { for key, machine in local.nodes : key => join("\n", concat(
    ["#cloud-config"],
    machine.name == null ? [] : ["hostname: ${machine.name}"],
    ["manage_etc_hosts: true"],
    length(local.ssh_keys) + length(local.own_ssh_keys) == 0 ? [] : ["ssh_authorized_keys:"],
    [for one in local.ssh_keys : "  - ${jsonencode(trimspace(one))}"],
    [for one in local.own_ssh_keys : "  - ${jsonencode(one)}"],
    ["write_files:"],
    local.has_site ? ["  - path: ${local.site_path}", local.private_file, "      ${jsonencode(local.site)}"] : [],
    ["  - path: ${local.config_path}", local.private_file],
    [for line in split("\n", local.swarmer_yaml[key]) : "      ${line}"],
    [for one in local.own_files : "  - ${jsonencode(one)}"],
    [for name, value in local.cloud_config : "${jsonencode(name)}: ${jsonencode(value)}" if !contains(local.merged_lists, name)],
    [""],
  )) }
  compressed = { for key, text in local.user_data : key => base64gzip(text) }
  # Base64 has four letters for three bytes.
  largest = nonsensitive(max([for text in local.compressed : length(text)]...)) / 4 * 3

  network_config = { for machine in local.named : machine.name => join("\n", concat(
    ["version: 2", "ethernets:"],
    # The name that a machine's second interface has.
    startswith(local.interface, "eth") && local.interface != "eth0" ? ["  eth0:", "    dhcp4: true"] : [],
    machine.ip == null ? ["  ${local.interface}:", "    dhcp4: true"] : concat(
      ["  ${local.interface}:", "    dhcp4: false", "    addresses: [${machine.ip}/${local.prefix}]"],
      local.gateway == null ? [] : ["    routes:", "      - to: 0.0.0.0/0", "        via: ${local.gateway}"],
      length(local.nameservers) == 0 ? [] : ["    nameservers:", "      addresses: [${join(", ", [for one in local.nameservers : jsonencode(one)])}]"],
    ),
    [""],
  )) }

  meta_data = { for machine in local.named : machine.name => "instance-id: ${local.stack}-${local.dc}-${machine.name}\nlocal-hostname: ${machine.name}\n" }
}
