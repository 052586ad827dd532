package certs

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// pemBlock finds blocks as Java does, also where a property's value has the whole block in one line. The second part is headers and base64.
var pemBlock = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END ([A-Z0-9 ]+)-----`)

// readPEM reads certificates and keys. As in Java, all certificates in a trust store are trusted, whether or not there is a key.
func readPEM(text []byte, a access) (*store, error) {
	s := &store{}
	var keys []any
	for _, block := range pemBlock.FindAllStringSubmatch(string(text), -1) {
		switch name := block[1]; {
		case strings.HasSuffix(name, "PRIVATE KEY") && !a.certificates:
			key, err := readKey(name, block[2], a.key)
			if err != nil {
				return nil, err
			}
			keys = append(keys, key)
		case strings.HasSuffix(name, "CERTIFICATE"):
			der, err := decodeBlock(block[2])
			if err != nil {
				return nil, err
			}
			c, err := parseCertificate(der)
			if err != nil {
				return nil, err
			}
			s.trusted = append(s.trusted, c)
		}
	}
	switch {
	case len(s.trusted) == 0:
		return nil, errors.New("it has no certificate")
	case len(keys) > 1:
		return nil, errors.New("it has more than one private key")
	case len(keys) == 0:
		return s, nil
	}
	own := slices.IndexFunc(s.trusted, func(c *x509.Certificate) bool { return fits(keys[0], c) })
	if own < 0 {
		return nil, fmt.Errorf("the key does not match the certificate of %v", s.trusted[0].Subject)
	}
	s.keys = []keyEntry{{keys[0], chainOf(s.trusted[own], s.trusted)}}
	return s, nil
}

var errOldEncryption = errors.New("its key uses legacy OpenSSL encryption: convert it with openssl pkcs8 -topk8")

func decodeBlock(body string) ([]byte, error) {
	var text strings.Builder
	for line := range strings.Lines(body) {
		if strings.Contains(line, "ENCRYPTED") && strings.Contains(line, "Proc-Type") {
			return nil, errOldEncryption
		}
		if !strings.Contains(line, ":") { // a header
			text.WriteString(strings.Join(strings.Fields(line), ""))
		}
	}
	der, err := base64.StdEncoding.DecodeString(text.String())
	if err != nil {
		return nil, errDamaged
	}
	return der, nil
}

func readKey(name, body, password string) (any, error) {
	der, err := decodeBlock(body)
	if err != nil {
		return nil, err
	}
	if name != "ENCRYPTED PRIVATE KEY" {
		return parseKey(der)
	}
	if password == "" {
		return nil, errNoKeyPassword
	}
	return decryptKey(der, access{store: password, key: password})
}
