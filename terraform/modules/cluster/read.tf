# Reads the list and adds the defaults. Nothing in here fails on a wrong list: validation.tf reports all errors at
# once.

locals {
  name_of_list = var.file == null ? "cluster" : basename(var.file)
  # The error of yamldecode can quote a password, if that begins with * or ! and has no quotes.
  given = var.file == null ? var.cluster : try(yamldecode(file(var.file)), null)

  # Anything but a map counts as a list without keys.
  keys = try(keys(local.given), [])
  raw  = try([for machine in local.given.servers : machine], [])

  name    = "^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"
  stack   = try(lower(tostring(local.given.stack)), "")
  dc      = try(lower(tostring(local.given.dc)), "")
  network = try("${cidrhost(local.given.admin_network, 0)}/${local.prefix}", "")
  prefix  = try(tonumber(split("/", local.given.admin_network)[1]), 0)
  gateway = try(cidrhost("${local.given.gateway}/${local.prefix}", 0) == cidrhost(local.network, 0) ? tostring(local.given.gateway) : null, null)

  interface   = try(tostring(local.given.interface), "eth1")
  nameservers = try([for one in local.given.nameservers : tostring(one)], [])
  ssh_keys    = try([for one in local.given.ssh_authorized_keys : tostring(one)], [])
  own_join    = try([for one in local.given.join : tostring(one)], [])

  machines = [for machine in local.raw : {
    name   = try(lower(tostring(machine.name)), "")
    ip     = try(tostring(machine.ip), null)
    role   = can(machine.role) ? try(tostring(machine.role), "") : "server"
    memory = try(tonumber(machine.memory), 1024)
    cpus   = try(tonumber(machine.cpus), 2)
    disk   = try(tonumber(machine.disk), 20)
  }]
  # A duplicate name is an error; until it is reported, the first machine has the name.
  named   = [for at, machine in local.machines : machine if machine.name != "" && index(local.machines[*].name, machine.name) == at]
  servers = [for machine in local.machines : machine if machine.role == "server"]
  workers = [for machine in local.machines : machine if machine.role == "worker"]

  # Machines that are found by a cloud's tags need no address in the list.
  has_join = var.join != null || length(local.own_join) > 0
  join     = var.join != null ? var.join : length(local.own_join) > 0 ? local.own_join : compact([for server in local.servers : server.ip])
}
