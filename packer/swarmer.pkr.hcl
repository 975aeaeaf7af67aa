# packer/build.sh starts the source qemu.image, with the agent's package, a key and a seed, and wraps its disk for each
# platform; see docs/platforms/image.md. The other sources install the same files into another base image.
# Everything is in this one file because Packer before 1.7 loads no more than one.

variable "version" {
  type        = string
  default     = "0.0.0"
  description = "The agent's version; it names what is built."
}

variable "payload" {
  type        = string
  default     = "target/image/payload.tar"
  description = "What is installed: the agent's package, the image's files, the list of packages."
}

variable "output" {
  type        = string
  default     = "target/image"
  description = "The folder for what is built."
}

variable "suite" {
  type        = string
  default     = "trixie"
  description = "The Debian that all images start from: trixie (13) or bookworm (12)."
}

variable "arch" {
  type        = string
  default     = "amd64"
  description = "qemu.image: the CPU, amd64 or arm64."
}

variable "arm64_firmware" {
  type    = string
  default = "/usr/share/qemu-efi-aarch64/QEMU_EFI.fd"
}

variable "base_image" {
  type        = string
  default     = ""
  description = "qemu: a cloud image of it, if not Debian's latest. generic, not genericcloud: that one's kernel has no SATA and no Intel network cards."
}

variable "base_checksum" {
  type        = string
  default     = ""
  description = "Its checksum: sha512:…, or file:URL."
}

variable "accelerator" {
  type        = string
  default     = "kvm"
  description = "qemu: kvm, or tcg where there is none (slow)."
}

variable "cpu_model" {
  type    = string
  default = "host"
}

variable "machine" {
  type    = string
  default = "pc"
}

variable "disk_size" {
  type    = string
  default = "6G"
}

variable "ssh_key" {
  type        = string
  default     = "target/image/build_key"
  description = "qemu: the private key of the build's own user, which is removed again."
}

variable "seed" {
  type        = string
  default     = "target/image/build_seed.iso"
  description = "qemu: the NoCloud seed that makes that user."
}

variable "debian_iso" {
  type        = string
  default     = ""
  description = "VirtualBox, which has no Debian cloud image: the installer, if not Debian's."
}

variable "debian_iso_checksum" {
  type    = string
  default = ""
}

variable "aws_region" {
  type    = string
  default = "eu-central-1"
}

variable "aws_instance_type" {
  type    = string
  default = "t3.small"
}

variable "aws_regions" {
  type        = list(string)
  default     = []
  description = "Regions that the AMI is copied to."
}

variable "vsphere_server" {
  type    = string
  default = "vcenter.example.com"
}

variable "vsphere_user" {
  type    = string
  default = "packer"
}

variable "vsphere_password" {
  type    = string
  default = ""
}

variable "vsphere_insecure" {
  type    = bool
  default = false
}

variable "vsphere_datacenter" {
  type    = string
  default = ""
}

variable "vsphere_cluster" {
  type    = string
  default = "cluster"
}

variable "vsphere_datastore" {
  type    = string
  default = "datastore"
}

variable "vsphere_folder" {
  type    = string
  default = ""
}

variable "vsphere_template" {
  type        = string
  default     = ""
  description = "A template of that Debian with cloud-init, open-vm-tools, and a user for the build; by default debian-13-generic."
}

variable "vsphere_ssh_user" {
  type    = string
  default = "debian"
}

variable "vsphere_ssh_password" {
  type    = string
  default = ""
}

locals {
  is_arm = var.arch == "arm64"
  name   = var.arch == "arm64" ? "swarmer-${var.version}-arm64" : "swarmer-${var.version}"
  # What the platforms start from, by Debian's suite.
  release   = { bookworm = "12", trixie = "13" }[var.suite]
  installer = { bookworm = "12.11.0", trixie = "13.7.0" }[var.suite]
  cloud     = "https://cloud.debian.org/images/cloud/${var.suite}/latest"
  cdimage   = "https://cdimage.debian.org/cdimage/archive/${local.installer}/amd64/iso-cd"

  base_image          = var.base_image != "" ? var.base_image : "${local.cloud}/debian-${local.release}-generic-${var.arch}.qcow2"
  base_checksum       = var.base_checksum != "" ? var.base_checksum : "file:${local.cloud}/SHA512SUMS"
  debian_iso          = var.debian_iso != "" ? var.debian_iso : "${local.cdimage}/debian-${local.installer}-amd64-netinst.iso"
  debian_iso_checksum = var.debian_iso_checksum != "" ? var.debian_iso_checksum : "file:${local.cdimage}/SHA512SUMS"
  vsphere_template    = var.vsphere_template != "" ? var.vsphere_template : "debian-${local.release}-generic"

  # Removes the build's user as the last step: the shutdown command runs as that user.
  shutdown = "sudo systemd-run -q --no-block sh -c 'sleep 1; userdel -rf packer; rm -rf /etc/sudoers.d/90-cloud-init-users /etc/sudoers.d/packer /tmp/*; systemctl poweroff'"
}

source "qemu" "image" {
  iso_url              = local.base_image
  iso_checksum         = local.base_checksum
  disk_image           = true
  use_backing_file     = false
  format               = "qcow2"
  disk_size            = var.disk_size
  disk_interface       = "virtio"
  disk_compression     = true
  net_device           = "virtio-net"
  accelerator          = var.accelerator
  qemu_binary          = local.is_arm ? "qemu-system-aarch64" : "qemu-system-x86_64"
  machine_type         = local.is_arm ? "virt" : var.machine
  headless             = true
  memory               = 1024
  cpus                 = 2
  vm_name              = "${local.name}.qcow2"
  output_directory     = "${var.output}/${local.name}"
  ssh_username         = "packer"
  ssh_private_key_file = var.ssh_key
  ssh_timeout          = "30m"
  shutdown_command     = local.shutdown
  # One -drive here replaces all of Packer's.
  qemuargs = concat([
    ["-cpu", var.cpu_model],
    ["-drive", "file=${var.output}/${local.name}/${local.name}.qcow2,if=virtio,cache=unsafe,discard=unmap,format=qcow2"],
    ["-drive", "file=${var.seed},if=virtio,format=raw,readonly=on"],
    ["-device", "virtio-rng-pci"],
    ["-serial", "file:${var.output}/${local.name}.console"],
    # ARM machines refuse Packer's boot order.
    ["-boot", "strict=off"],
  ], local.is_arm ? [["-bios", var.arm64_firmware]] : [])
}

# The same, with Vagrant's user.
source "qemu" "box" {
  iso_url              = local.base_image
  iso_checksum         = local.base_checksum
  disk_image           = true
  use_backing_file     = false
  format               = "qcow2"
  disk_size            = var.disk_size
  disk_interface       = "virtio"
  disk_compression     = true
  net_device           = "virtio-net"
  accelerator          = var.accelerator
  machine_type         = var.machine
  headless             = true
  memory               = 1024
  cpus                 = 2
  vm_name              = "${local.name}-box.qcow2"
  output_directory     = "${var.output}/${local.name}-box"
  ssh_username         = "packer"
  ssh_private_key_file = var.ssh_key
  ssh_timeout          = "15m"
  shutdown_command     = local.shutdown
  qemuargs = [
    ["-cpu", var.cpu_model],
    ["-drive", "file=${var.output}/${local.name}-box/${local.name}-box.qcow2,if=virtio,cache=unsafe,discard=unmap,format=qcow2"],
    ["-drive", "file=${var.seed},if=virtio,format=raw,readonly=on"],
    ["-device", "virtio-rng-pci"],
    ["-serial", "file:${var.output}/${local.name}-box.console"],
  ]
}

source "virtualbox-iso" "box" {
  iso_url              = local.debian_iso
  iso_checksum         = local.debian_iso_checksum
  guest_os_type        = "Debian_64"
  guest_additions_mode = "disable"
  hard_drive_interface = "sata"
  iso_interface        = "sata"
  disk_size            = 6144
  memory               = 1024
  cpus                 = 2
  headless             = true
  http_directory       = "packer/virtualbox"
  boot_wait            = "10s"
  boot_command = [
    "<esc><wait>",
    "auto url=http://{{ .HTTPIP }}:{{ .HTTPPort }}/preseed.cfg hostname=swarmer domain= priority=critical<enter>",
  ]
  vm_name          = local.name
  output_directory = "${var.output}/${local.name}-virtualbox"
  ssh_username     = "packer"
  ssh_password     = "packer"
  ssh_timeout      = "60m"
  shutdown_command = local.shutdown
}

source "amazon-ebs" "image" {
  region          = var.aws_region
  ami_regions     = var.aws_regions
  instance_type   = var.aws_instance_type
  ami_name        = "${local.name}-{{timestamp}}"
  ami_description = "Swarmer ${var.version}: a node of a cluster, configured by its user-data"
  ena_support     = true
  source_ami_filter {
    filters = {
      name                = "debian-${local.release}-amd64-*"
      root-device-type    = "ebs"
      virtualization-type = "hvm"
    }
    # Debian's account.
    owners      = ["136693071363"]
    most_recent = true
  }
  launch_block_device_mappings {
    device_name           = "/dev/xvda"
    volume_size           = 8
    volume_type           = "gp3"
    throughput            = 125
    iops                  = 3000
    delete_on_termination = true
  }
  # The node's data disk: blank, so the node formats it at its first boot.
  ami_block_device_mappings {
    device_name           = "/dev/xvdb"
    volume_size           = 20
    volume_type           = "gp3"
    throughput            = 125
    iops                  = 3000
    delete_on_termination = true
  }
  ssh_username = "admin"
  tags = {
    Name    = local.name
    swarmer = var.version
  }
}

source "vsphere-clone" "image" {
  vcenter_server      = var.vsphere_server
  username            = var.vsphere_user
  password            = var.vsphere_password
  insecure_connection = var.vsphere_insecure
  datacenter          = var.vsphere_datacenter
  cluster             = var.vsphere_cluster
  datastore           = var.vsphere_datastore
  folder              = var.vsphere_folder
  template            = local.vsphere_template
  vm_name             = local.name
  CPUs                = 2
  RAM                 = 1024
  ssh_username        = var.vsphere_ssh_user
  ssh_password        = var.vsphere_ssh_password
  shutdown_command    = "sudo systemd-run -q --no-block sh -c 'sleep 1; userdel -rf ${var.vsphere_ssh_user}; rm -rf /etc/sudoers.d/90-cloud-init-users /tmp/*; systemctl poweroff'"
  convert_to_template = true
}

build {
  sources = [
    "source.qemu.image",
    "source.qemu.box",
    "source.virtualbox-iso.box",
    "source.amazon-ebs.image",
    "source.vsphere-clone.image",
  ]

  provisioner "shell" {
    inline = [
      # Until cloud-init is done it holds apt's lock and the network's configuration.
      "if command -v cloud-init >/dev/null; then cloud-init status --wait >/dev/null || true; fi",
    ]
  }

  provisioner "file" {
    source      = var.payload
    destination = "/tmp/payload.tar"
  }

  provisioner "shell" {
    only             = ["qemu.image", "amazon-ebs.image", "vsphere-clone.image"]
    environment_vars = ["VARIANT=image"]
    inline = [
      "mkdir /tmp/payload && tar -C /tmp/payload --no-same-owner -xf /tmp/payload.tar && rm /tmp/payload.tar",
      "sudo VARIANT=$VARIANT sh /tmp/payload/provision.sh /tmp/payload",
    ]
  }

  provisioner "shell" {
    only             = ["qemu.box", "virtualbox-iso.box"]
    environment_vars = ["VARIANT=box"]
    inline = [
      "mkdir /tmp/payload && tar -C /tmp/payload --no-same-owner -xf /tmp/payload.tar && rm /tmp/payload.tar",
      "sudo VARIANT=$VARIANT sh /tmp/payload/provision.sh /tmp/payload",
    ]
  }

  # The manifest, beside the image.
  provisioner "file" {
    direction   = "download"
    source      = "/tmp/swarmer-image.json"
    destination = "${var.output}/${local.name}-${source.name}.json"
  }

  # EC2 stops the machine itself, so the build's key is removed here; the open connection survives that.
  provisioner "shell" {
    only   = ["amazon-ebs.image"]
    inline = ["sudo rm -rf /root/.ssh /home/*/.ssh /etc/sudoers.d/90-cloud-init-users"]
  }

  post-processor "checksum" {
    only           = ["qemu.image"]
    checksum_types = ["sha256"]
    output         = "${var.output}/${local.name}.{{.ChecksumType}}"
  }

  post-processor "vagrant" {
    only                 = ["qemu.box", "virtualbox-iso.box"]
    keep_input_artifact  = false
    # The disk in it is compressed already.
    compression_level    = 1
    output               = "${var.output}/${local.name}-{{.Provider}}.box"
    vagrantfile_template = "packer/box.Vagrantfile"
  }
}
