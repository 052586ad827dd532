package certs

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

// material is what a listener's TLS is made of: the bytes of its stores, and how they are opened.
type material struct {
	keys, trust *source
	clientCA    string
	settings    string // all others
}

// source is a store before it is read.
type source struct {
	location, password string // properties, for messages
	inline             bool   // location is a property that has the store itself
	data               []byte
	access             access
}

// sum is another one if anything has changed.
func (m material) sum() [sha256.Size]byte {
	h := sha256.New()
	write := func(b []byte) {
		_ = binary.Write(h, binary.BigEndian, int64(len(b))) // a hash takes all
		h.Write(b)
	}
	for _, s := range []*source{m.keys, m.trust} {
		if s != nil {
			write([]byte(s.location))
			write(s.data)
			write([]byte(s.access.store))
			write([]byte(s.access.key))
		}
	}
	write([]byte(m.clientCA))
	write([]byte(m.settings))
	return [sha256.Size]byte(h.Sum(nil))
}

// gather reads the settings and the files that they name.
func gather(v config.View, files env.FS) (m material, err error) {
	if m.keys, err = gatherKeys(v, files); err == nil {
		m.trust, err = gatherTrust(v, files)
	}
	for _, property := range []string{"ssl.client.auth", "ssl.protocol", "ssl.enabled.protocols", "ssl.cipher.suites", "ssl.engine.factory.class"} {
		m.settings += v.Name(property) + "=" + v.String(property) + "\n"
	}
	m.clientCA = clientCA(v)
	return m, err
}

func gatherKeys(v config.View, files env.FS) (*source, error) {
	const location, password, keyPassword = "ssl.keystore.location", "ssl.keystore.password", "ssl.key.password"
	const chain, key = "ssl.keystore.certificate.chain", "ssl.keystore.key"
	s := &source{location: location, password: password}
	switch {
	case v.IsSet(key) && v.IsSet(location):
		return nil, v.Error(key, "a key is also configured in "+v.Name(location)+": set only one of them")
	case v.IsSet(key) != v.IsSet(chain):
		set, missing := key, chain
		if v.IsSet(chain) {
			set, missing = chain, key
		}
		return nil, v.Error(set, missing+" is also required")
	case v.IsSet(key):
		s.location, s.password, s.inline = key, keyPassword, true
		s.data = []byte(v.Secret(chain).Reveal() + "\n" + v.Secret(key).Reveal())
	case v.IsSet(location):
		var err error
		if s.data, err = readFile(v, location, files); err != nil {
			return nil, err
		}
	case v.IsSet(password):
		return nil, v.Error(password, location+" is not set")
	default:
		return nil, nil
	}
	s.access.store = v.Secret(password).Reveal()
	s.access.key = s.access.store
	if v.IsSet(keyPassword) {
		s.access.key = v.Secret(keyPassword).Reveal()
	}
	return s, nil
}

func gatherTrust(v config.View, files env.FS) (*source, error) {
	const location, password, certificates = "ssl.truststore.location", "ssl.truststore.password", "ssl.truststore.certificates"
	s := &source{location: location, password: password, access: access{store: v.Secret(password).Reveal(), certificates: true}}
	switch {
	case v.IsSet(certificates) && v.IsSet(location):
		return nil, v.Error(certificates, "certificates are also configured in "+v.Name(location)+": set only one of them")
	case v.IsSet(certificates):
		s.location, s.inline = certificates, true
		s.data = []byte(v.Secret(certificates).Reveal())
	case v.IsSet(location):
		var err error
		if s.data, err = readFile(v, location, files); err != nil {
			return nil, err
		}
	case v.IsSet(password):
		return nil, v.Error(password, location+" is not set")
	default:
		return nil, nil
	}
	return s, nil
}

func readFile(v config.View, property string, files env.FS) ([]byte, error) {
	data, err := files.ReadFile(v.String(property))
	if err == nil {
		return data, nil
	}
	var p *fs.PathError
	if errors.As(err, &p) {
		err = p.Err // without the path, which the message has already
	}
	return nil, v.Error(property, fmt.Sprintf("the file can't be read: %v", err))
}

// read opens a store. Its errors name the property that must be changed.
func (s *source) read(v config.View) (*store, error) {
	opened, err := readStore(s.data, s.access)
	if err == nil {
		return opened, nil
	}
	property, reason := s.location, err.Error()
	file := v.Shown(s.location)
	if s.inline {
		file = v.Name(s.location)
	}
	switch {
	case errors.Is(err, errPassword) && v.IsSet(s.password):
		property, reason = s.password, "wrong password for "+file
	case errors.Is(err, errPassword):
		reason = "it can't be opened without " + s.password
	case errors.Is(err, errNoKeyPassword):
		reason = "its key is encrypted: set ssl.key.password"
	case errors.Is(err, errKeyPassword) && v.IsSet("ssl.key.password"):
		property, reason = "ssl.key.password", "wrong password for the key in "+file
	case errors.Is(err, errKeyPassword):
		reason = "its key has a different password: set ssl.key.password"
	}
	return nil, v.Error(property, reason)
}
