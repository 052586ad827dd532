package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/schema/client"
)

const defaultRegistryPort = "8081"

// registryFlags has the address and credentials of a schema registry. The brokers' password is never sent there: it may be another service.
type registryFlags struct {
	name                               string // of the URL's flag, and the prefix of the others
	url, user, passwordFile, tokenFile string
	tls                                operations.TLS
	prefixedBytes                      string // see addRecordRegistryFlags
}

func addRegistryFlags(c *cobra.Command) *registryFlags {
	return addNamedRegistryFlags(c, "registry", "schema registry URL (STREAMBUS_REGISTRY); port 8081 of the first bootstrap server if empty")
}

func addNamedRegistryFlags(c *cobra.Command, name, help string) *registryFlags {
	f, r := c.Flags(), &registryFlags{name: name}
	f.StringVar(&r.url, name, "", help)
	f.StringVar(&r.user, name+"-user", "", "user for basic authentication ("+r.variable("_USER")+")")
	f.StringVar(&r.passwordFile, name+"-password-file", "", "file with that user's password (or set "+r.variable("_PASSWORD")+")")
	f.StringVar(&r.tokenFile, name+"-token-file", "", "file with a bearer token")
	f.StringVar(&r.tls.CA, name+"-tls-ca", "", "PEM file with trusted CA certificates")
	f.StringVar(&r.tls.Cert, name+"-tls-cert", "", "PEM file with the client certificate, for mutual TLS")
	f.StringVar(&r.tls.Key, name+"-tls-key", "", "PEM file with the client's private key")
	return r
}

func (r *registryFlags) variable(suffix string) string {
	return "STREAMBUS_" + strings.ToUpper(r.name) + suffix
}

// given reports whether any of the flags is set.
func (r *registryFlags) given() bool { return *r != registryFlags{name: r.name} }

// explicitURL returns the URL of the flag or the environment, if any.
func (r *registryFlags) explicitURL() string { return cmp.Or(r.url, os.Getenv(r.variable(""))) }

// address returns the URL and its TLS settings. The default URL is on a broker, so it uses TLS if the cluster does.
func (r *registryFlags) address(cluster operations.Target) (string, operations.TLS) {
	if address := r.explicitURL(); address != "" || len(cluster.Bootstrap) == 0 {
		return address, r.tls
	}
	host := net.JoinHostPort((&url.URL{Host: cluster.Bootstrap[0]}).Hostname(), defaultRegistryPort)
	if settings := cmp.Or(r.tls, cluster.TLS); settings != (operations.TLS{}) || cluster.TLSForHost != nil {
		return "https://" + host, settings
	}
	return "http://" + host, operations.TLS{}
}

func (r *registryFlags) connect(c *cobra.Command, cluster operations.Target) (*client.Client, error) {
	onBroker := r.explicitURL() == "" && len(cluster.Bootstrap) > 0
	if onBroker {
		var err error
		if cluster.Bootstrap, err = cluster.Addresses(); err != nil {
			return nil, err
		}
	}
	address, settings := r.address(cluster)
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.ContainsAny(address, "?#"),
		r.url == "" && c.Flags().Changed(r.name):
		return nil, usage(c, fmt.Errorf("--%s needs a URL such as http://localhost:8081", r.name))
	case u.Scheme == "http" && settings != operations.TLS{}:
		return nil, usage(c, fmt.Errorf("--%s-tls-* needs an https URL", r.name))
	}
	config, err := settings.Config()
	if err != nil {
		return nil, err
	}
	if onBroker && config == nil && cluster.TLSForHost != nil {
		config = cluster.TLSForHost(u.Hostname())
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config}
	if onBroker {
		transport.DialContext = r.dialDefault
	}
	registry := &client.Client{URLs: []string{address}, HTTP: &http.Client{Transport: transport, Timeout: cluster.Timeout}}
	registry.PrefixedBytes, err = r.prefixedBytesPatterns(c)
	if err != nil {
		return nil, err
	}
	return registry, r.readCredentials(c, registry)
}

// dialDefault explains a refused connection to the default address, where a broker with default settings has no listener.
func (r *registryFlags) dialDefault(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if errors.Is(err, syscall.ECONNREFUSED) {
		err = fmt.Errorf("%w; the built-in registry is off unless the broker has schema.registry.listener; for another address, pass --%s", err, r.name)
	}
	return conn, err
}

func (r *registryFlags) readCredentials(c *cobra.Command, to *client.Client) (err error) {
	if r.tokenFile != "" {
		if r.user != "" || r.passwordFile != "" {
			return usage(c, errors.New("a token and a user are mutually exclusive"))
		}
		to.Token, err = readRegistrySecret(r.tokenFile)
		return err
	}
	to.User = cmp.Or(r.user, os.Getenv(r.variable("_USER")))
	to.Password = os.Getenv(r.variable("_PASSWORD"))
	if r.passwordFile != "" {
		if to.Password, err = readRegistrySecret(r.passwordFile); err != nil {
			return err
		}
	}
	if (to.User == "") != (to.Password == "") {
		return usage(c, fmt.Errorf("--%s-user and a password (--%[1]s-password-file or %s) must be given together", r.name, r.variable("_PASSWORD")))
	}
	return nil
}

func readRegistrySecret(file string) (string, error) {
	text, err := operations.ReadTextFile(file)
	secret := strings.TrimRight(string(text), "\r\n")
	if err == nil && secret == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	return secret, err
}
