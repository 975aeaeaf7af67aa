# Errors in the list: where, what was found, what was expected. The messages are those of
# `swarmer config check --servers`, which reads the same file.

locals {
  known_keys         = ["stack", "dc", "admin_network", "interface", "gateway", "nameservers", "ssh_authorized_keys", "join", "servers", "agent", "cloud_config", "site"]
  known_machine_keys = ["name", "ip", "role", "memory", "cpus", "disk"]
  a_name             = "expected a name of 1 to 63 characters (a-z, 0-9 and '-'), not starting or ending with '-'"
  # YAML takes a machine called 12 for a number.
  unquoted = ": put it in quotes"
  docker   = "172.17.0.0"

  top_errors = length(local.keys) == 0 ? ["expected valid YAML with stack, dc, admin_network and servers; `swarmer config check --servers` shows the line of an error"] : concat(
    [for key in local.keys : "unknown key \"${key}\", expected ${join(", ", local.known_keys)}" if !contains(local.known_keys, key)],
    [for key in ["stack", "dc"] : "${key}: ${contains(local.keys, key) ? "found ${try(jsonencode(local.given[key]), "something else")}" : "missing"}, ${local.a_name}${can(regex(local.name, lower(tostring(local.given[key])))) ? local.unquoted : ""}"
    if !(can(regex("^\"", jsonencode(try(local.given[key], null)))) && can(regex(local.name, lower(try(local.given[key], "")))))],
    !contains(local.keys, "interface") || can(regex("^[A-Za-z][A-Za-z0-9_-]{0,14}$", local.given.interface)) ? [] : [
    "interface: found ${jsonencode(local.given.interface)}, expected an interface's name, like eth1"],
    !contains(local.keys, "nameservers") || can([for one in local.given.nameservers : regex("^[0-9a-fA-F:.]+$", one)]) ? [] : [
    "nameservers: expected a list of addresses"],
    !contains(local.keys, "ssh_authorized_keys") || can([for one in local.given.ssh_authorized_keys : regex("^(ssh-|ecdsa-|sk-)\\S+ AAAA[^\"[:cntrl:]]+$", one)]) ? [] : [
    "ssh_authorized_keys: expected a list of public keys, each like \"ssh-ed25519 AAAA… name\""],
    !contains(local.keys, "join") || can([for one in local.given.join : regex("^\\S", one)]) ? [] : [
    "join: expected a list of peers"],
  )

  network_is = {
    given  = try(tostring(local.given.admin_network), "")
    known  = local.network != "" && can(cidrnetmask(local.network)) && !can(regex("^(0|127|22[4-9]|23[0-9])\\.", local.network)) && local.prefix > 0
    docker = try(cidrhost("${split("/", local.network)[0]}/${min(local.prefix, 16)}", 0) == cidrhost("${local.docker}/${min(local.prefix, 16)}", 0), false)
  }
  network_errors = (
    !contains(local.keys, "admin_network") ? ["admin_network: missing, expected an IPv4 network like 192.168.101.0/24"] :
    !local.network_is.known ? ["admin_network: found ${jsonencode(local.network_is.given)}, expected an IPv4 network like 192.168.101.0/24"] :
    local.prefix > 30 ? ["admin_network: found ${jsonencode(local.network_is.given)}, expected a prefix of at most /30, to have room for machines"] :
    local.network_is.docker ? ["admin_network: found ${jsonencode(local.network_is.given)}, expected a network that does not overlap ${local.docker}/16, which Docker's default bridge uses on every machine"] :
    []
  )
  network_is_right = length(local.network_errors) == 0
  gateway_errors = !contains(local.keys, "gateway") || local.gateway != null || !local.network_is_right ? [] : [
  "gateway: found ${jsonencode(local.given.gateway)}, expected the router's address in admin_network"]

  machine_errors = flatten([for at, raw in local.raw : [
    for text in concat(
      [for key in try(keys(raw), []) : ": unknown key \"${key}\", expected ${join(", ", local.known_machine_keys)}" if !contains(local.known_machine_keys, key)],
      can(keys(raw)) ? [] : [": expected a map with name and ip"],
      can(regex("^\"", jsonencode(raw.name))) && can(regex(local.name, local.machines[at].name)) ? [] : [
      ".name: ${can(raw.name) ? "found ${jsonencode(raw.name)}" : "missing"}, ${local.a_name}${can(regex(local.name, lower(tostring(raw.name)))) ? local.unquoted : ""}"],
      try(index(local.machines[*].name, local.machines[at].name), at) == at || local.machines[at].name == "" ? [] : [
      ".name: found ${jsonencode(raw.name)}, expected a unique name: servers[${index(local.machines[*].name, local.machines[at].name)}].name is the same"],
      contains(["server", "worker"], local.machines[at].role) ? [] : [
      ".role: found ${jsonencode(raw.role)}, expected server or worker"],
      [for key, right in { memory = [512, 16777216, "MiB"], cpus = [1, 1024, "CPUs"], disk = [1, 65536, "GiB"] } :
        ".${key}: found ${jsonencode(raw[key])}, expected ${right[0]} to ${right[1]} ${right[2]}, as a number without a unit"
      if can(raw[key]) && !try(can(regex("^[0-9]+$", tostring(raw[key]))) && tonumber(raw[key]) >= right[0] && tonumber(raw[key]) <= right[1], false)],
    ) : "servers[${at}]${text}"
  ]])

  ip_errors = flatten([for at, machine in local.machines : [
    for text in(
      machine.ip == null ? (local.has_join ? [] : ["missing, expected an IPv4 address in admin_network"]) :
      !can(regex("^[0-9.]+$", machine.ip)) || !can(cidrnetmask("${machine.ip}/32")) ? ["found ${jsonencode(machine.ip)}, expected an IPv4 address in admin_network"] :
      !local.network_is_right ? [] :
      cidrhost("${machine.ip}/${local.prefix}", 0) != cidrhost(local.network, 0) ? ["found ${jsonencode(machine.ip)}, expected an address in admin_network, ${local.network}"] :
      contains([cidrhost(local.network, 0), cidrhost(local.network, -1)], machine.ip) ? ["found ${jsonencode(machine.ip)}, expected a host address: this is the network or broadcast address of ${local.network}"] :
      machine.ip == local.gateway ? ["found ${jsonencode(machine.ip)}, expected another address: this one belongs to the gateway"] :
      local.gateway == null && machine.ip == cidrhost(local.network, 1) ? ["found ${jsonencode(machine.ip)}, expected another address: the network's first address is reserved for the host that runs the virtual machines"] :
      index(local.machines[*].ip, machine.ip) < at ? ["found ${jsonencode(machine.ip)}, expected a unique address: servers[${index(local.machines[*].ip, machine.ip)}].ip is the same"] :
      []
    ) : "servers[${at}].ip: ${text}"
  ]])

  # Only without other errors: a server with a misspelt role must not be reported as missing.
  voters = length(local.servers)
  voter_errors = (
    length(concat(local.machine_errors, local.ip_errors)) > 0 ? [] :
    !contains(local.keys, "servers") ? ["servers: missing, expected a list of machines, each with name and ip"] :
    local.voters == 0 ? ["servers: found no machine with role: server, expected at least one machine with role: server (three are recommended)"] :
    local.voters > 9 ? ["servers: found ${local.voters} machines with role: server, expected at most 9: more servers slow down Raft without making it safer"] :
    local.voters % 2 == 0 ? ["servers: found ${local.voters} machines with role: server, expected an odd number: ${local.voters} servers tolerate no more failures than ${local.voters - 1}"] :
    []
  )

  errors = [for text in concat(local.top_errors, local.network_errors, local.gateway_errors, local.machine_errors, local.ip_errors, local.voter_errors, local.own_errors) :
  "${local.name_of_list}: ${text}"]

  # Not as validations of the variables: those would print the tokens.
  token_form = {
    server = "^(swarmer-server-[0-9a-z]{30,}|(ssm|secretsmanager|guestinfo):\\S+|file:/\\S+)$"
    worker = "^(|swarmer-worker-[0-9a-z]{30,}|(ssm|secretsmanager|guestinfo):\\S+|file:/\\S+)$"
  }
  server_token_is_one = can(regex(local.token_form.server, var.server_token))
  worker_token_is_one = can(regex(local.token_form.worker, var.worker_token))
  worker_token_is_set = nonsensitive(var.worker_token != "")
}
