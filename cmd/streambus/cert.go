package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
)

func newCert(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "cert",
		Short: "Create TLS certificates for brokers and clients",
		Long: `Creates a private certificate authority (CA) and certificates signed by it, all in one directory. Copy only the files
that each machine needs, and never copy ca.key.`,
		Example: `  streambus cert create-ca
  streambus cert create broker1 --host broker1.example.com,10.0.0.1
  streambus cert create alice`,
	}
	c.AddCommand(newCertCreateCA(a), newCertCreate(a))
	group(c)
	return c
}

// makesCert completes a command that makes a certificate.
func (a *app) makesCert(c *cobra.Command, o *cli.CertOptions, days int, create func(args []string) (*cli.Cert, error)) *cobra.Command {
	c.ValidArgsFunction = cobra.NoFileCompletions
	f := c.Flags()
	f.StringVar(&o.Dir, "dir", "certs", "certificate directory")
	f.IntVar(&o.Days, "days", days, "validity period in days")
	f.StringVar(&o.Password, "password", "changeit", "password of the PKCS12 file for Java; the PEM file has the same content unencrypted")
	format := a.read(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		f, err := format()
		if err != nil {
			return err
		}
		o.Now = time.Now()
		made, err := create(args)
		if err != nil {
			return err
		}
		return cli.Print(a.out, f, made)
	}
	return c
}

func newCertCreateCA(a *app) *cobra.Command {
	var o cli.CertOptions
	c := &cobra.Command{
		Use:   "create-ca",
		Short: "Create a certificate authority",
		Long:  "Writes the signing key ca.key, and the trust stores ca.pem and ca.p12 for brokers and clients.",
		Example: `  streambus cert create-ca
  streambus cert create-ca --dir /etc/streambus/certs --name "Example Kafka CA"`,
		Args: takes(0, 0),
	}
	c.Flags().StringVar(&o.Name, "name", "StreamBus CA", "name of the CA")
	return a.makesCert(c, &o, 3650, func([]string) (*cli.Cert, error) { return cli.CreateAuthority(o) })
}

func newCertCreate(a *app) *cobra.Command {
	var o cli.CertOptions
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a key and certificate for a broker or client",
		Long: `Writes the key and certificate chain to NAME.pem (for StreamBus, librdkafka, Go and Python) and NAME.p12 (for Java). A
broker's certificate must list every host name and address used to reach it. A client's principal is User:CN=NAME.`,
		Example: `  streambus cert create broker1 --host broker1.example.com,10.0.0.1
  streambus cert create alice
  streambus cert create broker1 --host broker1.example.com,10.0.0.1 --replace   # renew; the broker reloads it`,
		Args: takes(1, 1),
	}
	c.Flags().StringSliceVar(&o.Hosts, "host", nil, "host names and addresses of a broker")
	c.Flags().BoolVar(&o.Replace, "replace", false, "replace an existing certificate")
	return a.makesCert(c, &o, 730, func(args []string) (*cli.Cert, error) {
		o.Name = args[0]
		return cli.CreateCertificate(o)
	})
}
