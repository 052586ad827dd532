package certs

import (
	"bytes"
	"crypto/sha1"
	"errors"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
)

// readJKS reads Java's old format.
func readJKS(data []byte, a access) (*store, error) {
	if a.certificates && a.store == "" && len(data) > sha1.Size {
		data = withoutPassword(data)
	}
	file := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	err := file.Load(bytes.NewReader(data), latin1(a.store))
	switch {
	case err != nil && strings.Contains(err.Error(), "invalid digest"):
		return nil, errPassword
	case err != nil:
		return nil, errDamaged
	}
	s := &store{}
	for _, alias := range file.Aliases() {
		if c, err := file.GetTrustedCertificateEntry(alias); err == nil {
			parsed, err := parseCertificate(c.Certificate.Content)
			if err != nil {
				return nil, err
			}
			s.trusted = append(s.trusted, parsed)
			continue
		}
		k, err := readKeyOfJKS(file, alias, a)
		if err != nil {
			return nil, err
		}
		s.keys = append(s.keys, k)
	}
	return s, nil
}

func readKeyOfJKS(file keystore.KeyStore, alias string, a access) (keyEntry, error) {
	chain, err := file.GetPrivateKeyEntryCertificateChain(alias)
	if err != nil || len(chain) == 0 {
		return keyEntry{}, errors.New("it has a key without its certificate")
	}
	var k keyEntry
	for _, c := range chain {
		parsed, err := parseCertificate(c.Content)
		if err != nil {
			return k, err
		}
		k.chain = append(k.chain, parsed)
	}
	if a.certificates {
		return k, nil
	}
	entry, err := file.GetPrivateKeyEntry(alias, latin1(a.key))
	if err != nil && a.key != a.store {
		entry, err = file.GetPrivateKeyEntry(alias, latin1(a.store))
	}
	if err != nil {
		return k, errKeyPassword
	}
	k.key, err = parseKey(entry.PrivateKey)
	return k, err
}

// withoutPassword replaces the checksum at the end of a store by that of an empty password.
func withoutPassword(data []byte) []byte {
	content := data[:len(data)-sha1.Size]
	sum := sha1.Sum(append([]byte("Mighty Aphrodite"), content...)) // Java's salt
	return append(content[:len(content):len(content)], sum[:]...)
}

// latin1 is a password in the encoding that the module wants: one byte for each character.
func latin1(password string) []byte {
	var out []byte
	for _, r := range password {
		out = append(out, byte(r))
	}
	return out
}
