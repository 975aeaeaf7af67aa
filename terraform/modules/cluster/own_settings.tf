# The blocks `agent`, `cloud_config` and `site`, which are copied into the user-data. The values may be secrets, so no
# error quotes one. Only `swarmer config check --servers` validates all values.

locals {
  # yamldecode reads the word off as false.
  with_off = { http = "containers", docker = "swarm" }
  agent = { for section, value in try(merge(local.given.agent), {}) : section => jsondecode(replace(
    jsonencode(value), "\"${lookup(local.with_off, section, "-")}\":false", "\"${lookup(local.with_off, section, "-")}\":\"off\""
  )) }
  cloud_config = try(merge(local.given.cloud_config), {})
  given_site   = try(merge(local.given.site), {})

  merged_lists = ["ssh_authorized_keys", "write_files"]
  own_ssh_keys = try(concat(local.cloud_config.ssh_authorized_keys), [])
  own_files    = try(concat(local.cloud_config.write_files), [])

  # Each entry is PEM text, or a file relative to servers.yml. Only certificates are copied, never a key beside them.
  folder     = var.file == null ? "." : dirname(var.file)
  ca_entries = try([for one in flatten([local.given_site.ca_certificates]) : one if one != null], [])
  ca_texts = [for one in local.ca_entries : try(
    strcontains(one, "-----BEGIN") ? one : file(can(regex("^(/|[A-Za-z]:)", one)) ? one : "${local.folder}/${one}"), ""
  )]
  certificates = [for text in local.ca_texts : [
    for found in regexall("-----BEGIN CERTIFICATE-----([^-]+)-----END CERTIFICATE-----", text) :
    "-----BEGIN CERTIFICATE-----\n${join("\n", regexall(".{1,64}", replace(found[0], "/\\s/", "")))}\n-----END CERTIFICATE-----\n"
  ]]

  has_site = length(local.given_site) > 0
  site     = merge(local.given_site, { for key in keys(local.given_site) : key => sort(distinct(flatten(local.certificates))) if key == "ca_certificates" })
}

locals {
  generated = {
    agent        = ["stack", "dc", "role", "name", "expect", "admin_network", "join", "token"]
    cloud_config = ["hostname", "manage_etc_hosts"]
  }
  known_in = {
    agent        = ["data_dir", "dns", "http", "firewall", "docker", "registry", "log", "meta", "listen", "timing"]
    site         = ["proxy", "ca_certificates", "time_servers", "registry_mirrors", "floating_ip", "address_pool"]
    "site.proxy" = ["url", "user", "password", "except"]
  }
  keys_in = {
    agent        = keys(local.agent)
    cloud_config = keys(local.cloud_config)
    site         = keys(local.given_site)
    "site.proxy" = try(keys(local.given_site.proxy), [])
  }

  block_errors = flatten([
    [for block in ["agent", "cloud_config", "site"] : [
      can(local.given[block]) && !can(merge(local.given[block])) ? ["${block}: expected a map"] : [],
      can(regex("[\\x{7f}-\\x{9f}\\x{fffe}\\x{ffff}]", jsonencode(local.given[block]))) ? ["${block}: found a control character, expected text that cloud-init can read"] : [],
      # yamldecode adds a time to a date without quotes.
      [for date in try(regexall("[0-9]{4}-[0-9]{2}-[0-9]{2}T00:00:00Z", jsonencode(local.given[block])), []) :
      "${block}: found a date, expected a string: put it in quotes" if !try(strcontains(file(var.file), date), true)],
    ]],
    [for block, names in local.generated : [
      for key in setintersection(local.keys_in[block], names) : "${block}.${key}: found a key that Swarmer sets, expected only other keys"
    ]],
    # A comma in a password without quotes turns the password's rest into a key.
    [for block, names in local.known_in : [
      for key in setsubtract(local.keys_in[block], concat(names, try(local.generated[block], []))) :
      "${block}: unknown key${block == "site.proxy" ? "" : " \"${key}\""}, expected ${join(", ", names)}"
    ]],
    [for key in local.keys_in.agent : "agent.${key}: the variable settings has this section too, expected it in one place" if can(var.settings[key])],
  ])

  cloud_config_errors = flatten([
    [for key in local.merged_lists : "cloud_config.${key}: expected a list" if !can(regex("^(\\[|null$)", jsonencode(try(local.cloud_config[key], null))))],
    [for at, one in local.own_files : [
      can(regex("^\"", jsonencode(one.path))) ? [] : ["cloud_config.write_files[${at}].path: missing, expected the file's path"],
      # abspath removes `..` and repeated slashes. On Windows it adds a drive.
      try(contains([local.config_path, local.site_path], replace(abspath("/${one.path}"), "/^[A-Za-z]:/", "")), false) ? [
      "cloud_config.write_files[${at}].path: found ${jsonencode(one.path)}, expected another file: the blocks agent and site fill Swarmer's own files"] : [],
      # yamldecode reads 0644 as a decimal number, and cloud-init as an octal one.
      startswith(jsonencode(try(one.permissions, "")), "\"") ? [] : [
      "cloud_config.write_files[${at}].permissions: found ${jsonencode(one.permissions)}, expected a mode in quotes, like \"0644\""],
    ]],
  ])

  floating_ip = try(tostring(local.given_site.floating_ip), "")
  site_errors = flatten([
    try(local.given_site.proxy == null, true) || can(regex("^http://.+:[0-9]+/*$", local.given_site.proxy.url)) ? [] : ["site.proxy.url: expected a URL with a port, like http://proxy.example.com:3128"],
    can(local.given_site.proxy.password) && !can(local.given_site.proxy.user) && !can(regex("@", local.given_site.proxy.url)) ? ["site.proxy.user: missing, expected the user who has this password"] : [],
    [for key in ["user", "password"] : "site.proxy.${key}: expected a string: put it in quotes" if !startswith(jsonencode(try(local.given_site.proxy[key], "")), "\"")],
    [for at, found in local.certificates : "site.ca_certificates[${at}]: expected certificates in PEM format, or a readable file that has them" if length(found) == 0],
    !contains(local.keys_in.site, "floating_ip") || !local.network_is_right ? [] :
    try(cidrhost("${local.floating_ip}/${local.prefix}", 0), "") != cidrhost(local.network, 0) ? ["site.floating_ip: found ${jsonencode(local.floating_ip)}, expected an address in admin_network, ${local.network}"] :
    contains([cidrhost(local.network, 0), cidrhost(local.network, -1)], local.floating_ip) ? ["site.floating_ip: found ${jsonencode(local.floating_ip)}, expected a host address: this is the network or broadcast address of ${local.network}"] :
    local.floating_ip == local.gateway ? ["site.floating_ip: found ${jsonencode(local.floating_ip)}, expected another address: this one belongs to the gateway"] :
    local.gateway == null && local.floating_ip == cidrhost(local.network, 1) ? ["site.floating_ip: found ${jsonencode(local.floating_ip)}, expected another address: the network's first address is reserved for the host that runs the virtual machines"] :
    [for at, machine in local.machines : "site.floating_ip: found ${jsonencode(local.floating_ip)}, expected a unique address: servers[${at}].ip is the same" if machine.ip == local.floating_ip],
  ])

  # The variable `cluster` may contain a sensitive password, and Terraform would then hide all messages.
  own_errors = nonsensitive([for text in concat(local.block_errors, local.cloud_config_errors, local.site_errors) : nonsensitive(text)])
}
