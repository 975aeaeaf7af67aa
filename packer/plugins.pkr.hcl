# Packer 1.14 and later: packer init packer && packer build packer. Older ones don't find HashiCorp's current plugins.
# Packer before 1.7 has its plugins built in and does not know this block: packer build packer/swarmer.pkr.hcl
packer {
  required_plugins {
    qemu = {
      source  = "github.com/hashicorp/qemu"
      version = ">= 1.0.0"
    }
    virtualbox = {
      source  = "github.com/hashicorp/virtualbox"
      version = ">= 1.0.0"
    }
    amazon = {
      source  = "github.com/hashicorp/amazon"
      version = ">= 1.0.0"
    }
    vsphere = {
      source  = "github.com/vmware/vsphere"
      version = ">= 1.0.0"
    }
    vagrant = {
      source  = "github.com/hashicorp/vagrant"
      version = ">= 1.0.0"
    }
  }
}
