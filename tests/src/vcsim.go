// A simulated vCenter. govmomi publishes no Go module for the releases of its vcsim command, so this program starts the
// simulator from the library. It has the flags of vcsim that the tests use.
package main

import (
	"crypto/tls"
	"flag"
	"fmt"
	"log"
	"net/url"

	"github.com/vmware/govmomi/simulator"

	// These packages register the APIs for storage policies, tags and vSAN.
	_ "github.com/vmware/govmomi/pbm/simulator"
	_ "github.com/vmware/govmomi/vapi/simulator"
	_ "github.com/vmware/govmomi/vsan/simulator"
)

func main() {
	model := simulator.VPX()
	flag.IntVar(&model.Datacenter, "dc", model.Datacenter, "number of datacenters")
	flag.IntVar(&model.Cluster, "cluster", model.Cluster, "number of clusters")
	flag.IntVar(&model.Machine, "vm", model.Machine, "number of machines in each resource pool")
	address := flag.String("l", "127.0.0.1:0", "address to listen on")
	user := flag.String("username", "", "the only user that may log in (default: any)")
	password := flag.String("password", "", "password of that user")
	certificateFile := flag.String("tlscert", "", "certificate file (default: a self-signed certificate)")
	keyFile := flag.String("tlskey", "", "key file of the certificate")
	flag.Parse()

	if err := model.Create(); err != nil {
		log.Fatal(err)
	}
	service := model.Service
	service.RegisterEndpoints = true
	service.Listen = &url.URL{Host: *address}
	if *user != "" {
		service.Listen.User = url.UserPassword(*user, *password)
	}
	service.TLS = &tls.Config{}
	if *certificateFile != "" {
		certificate, err := tls.LoadX509KeyPair(*certificateFile, *keyFile)
		if err != nil {
			log.Fatal(err)
		}
		service.TLS.Certificates = []tls.Certificate{certificate}
	}
	fmt.Printf("GOVC_URL=%s\n", service.NewServer().URL)
	select {}
}
