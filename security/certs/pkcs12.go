package certs

import (
	"bytes"
	"crypto/hmac"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
)

// Object identifiers in PKCS #12 (RFC 7292) besides those of its encryption.
const (
	idJavaTrusted = "2.16.840.1.113894.746875.1.1" // keytool marks certificates so that it has imported as trusted
	idX509        = "1.2.840.113549.1.9.22.1"
	idLocalKey    = "1.2.840.113549.1.9.21" // a key and its certificate have the same
)

type (
	contentInfo struct {
		Type    asn1.ObjectIdentifier
		Content asn1.RawValue `asn1:"tag:0,explicit,optional"`
	}
	checksum struct {
		Algorithm pkix.AlgorithmIdentifier
		Sum       []byte
	}
	encryptedKey struct {
		Algorithm pkix.AlgorithmIdentifier
		Data      []byte
	}
	bag struct {
		Type       asn1.ObjectIdentifier
		Value      asn1.RawValue `asn1:"tag:0,explicit"`
		Attributes []attribute   `asn1:"set,optional"`
	}
	attribute struct {
		Type   asn1.ObjectIdentifier
		Values asn1.RawValue `asn1:"set"`
	}
)

// bag12 is what a bag has in it, with its attributes.
type bag12 struct {
	certificate *x509.Certificate
	isKey       bool
	key         any // nil if only certificates are wanted
	localKey    []byte
	trusted     bool
}

// has tells whether a certificate belongs to a key.
func (b *bag12) has(c *bag12) bool {
	switch {
	case c.certificate == nil:
		return false
	case b.key != nil:
		return fits(b.key, c.certificate)
	}
	return len(b.localKey) > 0 && bytes.Equal(b.localKey, c.localKey)
}

// readPKCS12 reads a store as Java does: a key's certificates are those that lead from its own to a root, and only marked certificates are
// trusted.
func readPKCS12(data []byte, a access) (*store, error) {
	if bytes.HasPrefix(data, []byte{0x30, 0x80}) {
		return nil, errors.New("it is encoded in BER, not DER: convert it with keytool -importkeystore")
	}
	var pfx struct {
		Version int
		Content contentInfo
		MAC     struct {
			Checksum   checksum
			Salt       []byte
			Iterations int `asn1:"optional,default:1"`
		} `asn1:"optional"`
	}
	if err := decode(data, &pfx); err != nil || pfx.Content.Type.String() != pkcs(7, 1) {
		return nil, errors.New("it is neither JKS nor PKCS12 nor PEM")
	}
	var content []byte
	var parts []contentInfo
	if decode(pfx.Content.Content.Bytes, &content) != nil || decode(content, &parts) != nil || pfx.MAC.Iterations > maxIterations {
		return nil, errDamaged
	}
	if m := pfx.MAC; m.Checksum.Algorithm.Algorithm != nil && !(a.certificates && a.store == "") {
		if err := checkMAC(m.Checksum, m.Salt, m.Iterations, content, a.store); err != nil {
			return nil, err
		}
	}
	var bags []bag12
	for _, part := range parts {
		inside, err := openPart(part, a)
		if err != nil {
			return nil, err
		}
		bags = append(bags, inside...)
	}
	return sortBags(bags)
}

// checkMAC returns errPassword if the checksum of a store is not the one that the password gives.
func checkMAC(c checksum, salt []byte, iterations int, content []byte, password string) error {
	newHash := hashes[c.Algorithm.Algorithm.String()]
	var keys [][]byte
	switch {
	case c.Algorithm.Algorithm.String() == pkcs(5, 14): // PBMAC1, RFC 9579
		var parameters struct{ Derivation, MAC pkix.AlgorithmIdentifier }
		if err := decode(c.Algorithm.Parameters.FullBytes, &parameters); err != nil {
			return errDamaged
		}
		if newHash = hashes[parameters.MAC.Algorithm.String()]; newHash == nil {
			return fmt.Errorf("unsupported MAC algorithm %v", parameters.MAC.Algorithm)
		}
		key, err := derivePBKDF2(parameters.Derivation, password, newHash().Size())
		if err != nil {
			return err
		}
		keys = [][]byte{key}
	case newHash == nil:
		return fmt.Errorf("unsupported MAC algorithm %v", c.Algorithm.Algorithm)
	default:
		keys = [][]byte{derive12(newHash, 3, password12(password), salt, iterations, newHash().Size())}
		if password == "" { // some write no password as nothing, others as an empty text with its end
			keys = append(keys, derive12(newHash, 3, nil, salt, iterations, newHash().Size()))
		}
	}
	for _, key := range keys {
		h := hmac.New(newHash, key)
		h.Write(content)
		if hmac.Equal(h.Sum(nil), c.Sum) {
			return nil
		}
	}
	return errPassword
}

// openPart returns the bags of one part of a store, which may be encrypted as a whole.
func openPart(part contentInfo, a access) ([]bag12, error) {
	var data []byte
	switch part.Type.String() {
	case pkcs(7, 1):
		if err := decode(part.Content.Bytes, &data); err != nil {
			return nil, errDamaged
		}
	case pkcs(7, 6):
		var encrypted struct {
			Version int
			Content struct {
				Type      asn1.ObjectIdentifier
				Algorithm pkix.AlgorithmIdentifier
				Data      []byte `asn1:"tag:0,optional"`
			}
		}
		err := decode(part.Content.Bytes, &encrypted)
		if err != nil {
			return nil, errDamaged
		}
		if data, err = decrypt(encrypted.Content.Algorithm, encrypted.Content.Data, a.store); err != nil {
			return nil, err
		}
	default:
		return nil, errors.New("a part of it is encrypted with a certificate, not with a password")
	}
	return openBags(data, a)
}

func openBags(data []byte, a access) ([]bag12, error) {
	var bags []bag
	if err := decode(data, &bags); err != nil {
		return nil, errDamaged
	}
	var out []bag12
	for _, b := range bags {
		if b.Type.String() == pkcs(12, 10, 1, 6) { // bags in a bag
			inside, err := openBags(b.Value.Bytes, a)
			if err != nil {
				return nil, err
			}
			out = append(out, inside...)
			continue
		}
		opened, err := openBag(b, a)
		if err != nil {
			return nil, err
		}
		out = append(out, opened)
	}
	return out, nil
}

// openBag returns an empty result for what is neither a key nor a certificate.
func openBag(b bag, a access) (out bag12, err error) {
	for _, t := range b.Attributes {
		switch t.Type.String() {
		case idJavaTrusted:
			out.trusted = true
		case idLocalKey:
			out.localKey = t.Values.Bytes
		}
	}
	switch kind := b.Type.String(); kind {
	case pkcs(12, 10, 1, 1), pkcs(12, 10, 1, 2):
		out.isKey = true
		switch {
		case a.certificates:
		case kind == pkcs(12, 10, 1, 1):
			out.key, err = parseKey(b.Value.Bytes)
		default:
			out.key, err = decryptKey(b.Value.Bytes, a)
		}
	case pkcs(12, 10, 1, 3):
		var c struct {
			Type asn1.ObjectIdentifier
			Data []byte `asn1:"tag:0,explicit"`
		}
		if err := decode(b.Value.Bytes, &c); err != nil {
			return out, errDamaged
		}
		if c.Type.String() == idX509 {
			out.certificate, err = parseCertificate(c.Data)
		}
	}
	return out, err
}

// decryptKey reads an EncryptedPrivateKeyInfo (RFC 5208). The key may have a password of its own.
func decryptKey(data []byte, a access) (any, error) {
	var e encryptedKey
	if err := decode(data, &e); err != nil {
		return nil, errDamaged
	}
	plain, err := decrypt(e.Algorithm, e.Data, a.key)
	if err != nil && a.key != a.store {
		plain, err = decrypt(e.Algorithm, e.Data, a.store)
	}
	switch {
	case errors.Is(err, errPassword):
		return nil, errKeyPassword
	case err != nil:
		return nil, err
	}
	return parseKey(plain)
}

// sortBags joins keys with their certificates.
func sortBags(bags []bag12) (*store, error) {
	s := &store{}
	var all []*x509.Certificate
	for _, b := range bags {
		if b.certificate != nil {
			all = append(all, b.certificate)
			if b.trusted {
				s.trusted = append(s.trusted, b.certificate)
			}
		}
	}
	for _, b := range bags {
		if !b.isKey {
			continue
		}
		own := slices.IndexFunc(bags, func(c bag12) bool { return b.has(&c) })
		if own < 0 {
			return nil, errors.New("it has a key without its certificate")
		}
		s.keys = append(s.keys, keyEntry{b.key, chainOf(bags[own].certificate, all)})
	}
	if len(s.keys) == 0 && len(s.trusted) == 0 {
		s.trusted = all // openssl marks none
	}
	return s, nil
}

// chainOf returns the certificates from c to a root, as far as they are there.
func chainOf(c *x509.Certificate, all []*x509.Certificate) []*x509.Certificate {
	chain := []*x509.Certificate{c}
	for !bytes.Equal(c.RawIssuer, c.RawSubject) {
		issuer := func(signed bool) int {
			return slices.IndexFunc(all, func(o *x509.Certificate) bool {
				return bytes.Equal(o.RawSubject, c.RawIssuer) && !slices.ContainsFunc(chain, o.Equal) &&
					(!signed || o.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil)
			})
		}
		next := issuer(true) // an authority that was renewed is there twice, by one name
		if next < 0 {
			next = issuer(false)
		}
		if next < 0 {
			break
		}
		c = all[next]
		chain = append(chain, c)
	}
	return chain
}
