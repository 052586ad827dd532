package certs

import (
	"crypto/tls"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

// Client reads the ssl.* properties of a client, which are the same as those of a listener. It returns the configuration for a connection to
// a broker by its host name. A client needs no key. Without a trust store it trusts the authorities of the system.
func Client(v config.View, e env.Env) (func(host string) *tls.Config, error) {
	if class := v.String("ssl.engine.factory.class"); class != "" {
		return nil, v.Error("ssl.engine.factory.class", "Java classes can't be loaded")
	}
	m, err := gather(v, e.FS)
	if err != nil {
		return nil, err
	}
	offered, err := readOffer(v)
	if err != nil {
		return nil, err
	}
	c := &tls.Config{MinVersion: offered.min, MaxVersion: offered.max, CipherSuites: offered.suites, Time: e.Clock.Now}
	if m.keys != nil {
		if c.Certificates, _, err = readKeys(v, m.keys); err != nil {
			return nil, err
		}
	}
	if m.trust != nil {
		if c.RootCAs, err = readTrust(v, m.trust); err != nil {
			return nil, err
		}
	}
	return func(host string) *tls.Config {
		own := c.Clone()
		own.ServerName, own.InsecureSkipVerify = host, true // the check below takes old certificates, too
		own.VerifyConnection = func(s tls.ConnectionState) error { return verifyServer(c, s, host, v) }
		return own
	}, nil
}
