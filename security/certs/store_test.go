package certs

import (
	"crypto/ecdsa"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func file(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// described is what a store has: the names of its keys' chains, then those that it makes trusted.
func described(s *store) string {
	var parts []string
	for _, k := range s.keys {
		var names []string
		for _, c := range k.chain {
			names = append(names, c.Subject.CommonName)
		}
		parts = append(parts, strings.Join(names, "<"))
	}
	parts = append(parts, "|")
	for _, c := range s.trust() {
		parts = append(parts, c.Subject.CommonName)
	}
	return strings.Join(parts, " ")
}

func TestStoresOfKeytoolAndOpensslAreRead(t *testing.T) {
	store := access{store: "storepass", key: "storepass"}
	for name, want := range map[string]string{
		"openssl.p12":          "server<Test CA | server",
		"openssl-legacy.p12":   "server<Test CA | server",
		"keytool.p12":          "server<Test CA | Test CA server",
		"keytool-legacy.p12":   "server<Test CA | Test CA server",
		"keytool-two-keys.p12": "server<Test CA other | Test CA server other",
		"keytool.jks":          "server<Test CA | Test CA server",
	} {
		a := store
		if name == "keytool.jks" {
			a.key = "keypass1"
		}
		s, err := readStore(file(t, name), a)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := described(s); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
		for _, k := range s.keys {
			if !fits(k.key, k.chain[0]) {
				t.Errorf("%s: the key of %v does not fit", name, k.chain[0].Subject)
			}
		}
		// The same file as a trust store, whose keys nobody can open.
		trust, err := readStore(file(t, name), access{store: "storepass", certificates: true})
		if err != nil || described(trust) != want {
			t.Errorf("%s as a trust store: %v, %v", name, trust, err)
		}
	}
}

func TestTrustStoresMayLackTheirPassword(t *testing.T) {
	for _, row := range []struct{ name, password, want string }{
		{"keytool-trust.jks", "storepass", "| Test CA"},
		{"keytool-trust.jks", "", "| Test CA"},
		{"keytool-trust.p12", "storepass", "| Test CA"},
		{"keytool-trust.p12", "", errPassword.Error()},
		{"keytool-trust-open.p12", "", "| Test CA"},
		{"openssl-trust.p12", "storepass", "| Test CA"},
		{"ca.pem", "", "| Test CA"},
		{"chain.pem", "", "| server Test CA"},
	} {
		s, err := readStore(file(t, row.name), access{store: row.password, certificates: true})
		got := ""
		if err != nil {
			got = err.Error()
		} else {
			got = described(s)
		}
		if got != row.want {
			t.Errorf("%s with password %q: %s, want %s", row.name, row.password, got, row.want)
		}
	}
}

func TestKeysInPEMAreReadHoweverTheyAreEncrypted(t *testing.T) {
	keys, err := filepath.Glob("testdata/key*.pem")
	if err != nil || len(keys) != 15 {
		t.Fatal(len(keys), err)
	}
	for _, path := range keys {
		name := filepath.Base(path)
		s, err := readStore(append(file(t, "chain.pem"), file(t, name)...), access{key: "storepass"})
		switch name {
		case "key-scrypt.pem":
			if err == nil || !strings.Contains(err.Error(), "derived by algorithm 1.3.6.1.4.1.11591.4.11, which is not supported") {
				t.Errorf("%s: %v", name, err)
			}
			continue
		case "key-old-encryption.pem":
			if !errors.Is(err, errOldEncryption) {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		if err != nil || described(s) != "server<Test CA | server Test CA server" {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if _, ok := s.keys[0].key.(*ecdsa.PrivateKey); !ok {
			t.Errorf("%s: %T", name, s.keys[0].key)
		}
	}
}

func TestWrongPasswordsAndFilesAreTold(t *testing.T) {
	pem := func(name string) []byte { return append(file(t, "chain.pem"), file(t, name)...) }
	short := file(t, "keytool.p12")
	for name, row := range map[string]struct {
		data []byte
		a    access
		want string
	}{
		"pkcs12":               {file(t, "keytool.p12"), access{store: "x", key: "storepass"}, errPassword.Error()},
		"jks":                  {file(t, "keytool.jks"), access{store: "x", key: "keypass1"}, errPassword.Error()},
		"jks, password of key": {file(t, "keytool.jks"), access{store: "storepass", key: "x"}, errKeyPassword.Error()},
		"pem":                  {pem("key-aes-256-cbc.pem"), access{key: "x"}, errKeyPassword.Error()},
		"pem, none":            {pem("key-aes-256-cbc.pem"), access{}, errNoKeyPassword.Error()},
		"jceks":                {file(t, "keytool.jceks"), access{}, "it is a JCEKS store"},
		"text":                 {[]byte("hello"), access{}, "it is neither JKS nor PKCS12 nor PEM"},
		"empty":                {[]byte("\n"), access{}, "it is empty"},
		"cut":                  {short[:len(short)-9], access{store: "storepass"}, "it is neither"},
		"jks cut":              {file(t, "keytool.jks")[:99], access{store: "storepass"}, "it is corrupt"},
		"ber":                  {[]byte{0x30, 0x80, 2, 1, 3}, access{}, "it is encoded in BER"},
		"other key":            {append(file(t, "ca.pem"), file(t, "key.pem")...), access{}, "the key does not match the certificate of CN=Test CA"},
		"key alone":            {file(t, "key.pem"), access{}, "it has no certificate"},
		"two keys":             {append(pem("key.pem"), file(t, "key.pem")...), access{}, "more than one private key"},
	} {
		if _, err := readStore(row.data, row.a); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, want %s", name, err, row.want)
		}
	}
}

func TestPEMInOneLineIsRead(t *testing.T) {
	line := strings.ReplaceAll(string(file(t, "chain.pem"))+string(file(t, "key.pem")), "\n", " ")
	if s, err := readStore([]byte(line), access{}); err != nil || described(s) != "server<Test CA | server Test CA server" {
		t.Error(err)
	}
}

// The examples are those of RFC 2268 whose keys have no more bits than are used.
func TestRC2DecryptsTheExamplesOfItsRFC(t *testing.T) {
	for _, row := range [][3]string{
		{"ffffffffffffffff", "278b27e42e2f0d49", "ffffffffffffffff"},
		{"3000000000000000", "30649edf9be7d2c2", "1000000000000001"},
		{"88bca90e90875a7f0f79c384627bafb2", "2269552ab0f85ca6", "0000000000000000"},
	} {
		key, _ := hex.DecodeString(row[0])
		data, _ := hex.DecodeString(row[1])
		c, _ := newRC2(key)
		c.Decrypt(data, data)
		if got := hex.EncodeToString(data); got != row[2] {
			t.Errorf("%s: %s, want %s", row[0], got, row[2])
		}
	}
}

func TestPEMStoreInUTF16(t *testing.T) {
	data := []byte{0xff, 0xfe}
	for _, b := range file(t, "ca.pem") {
		data = append(data, b, 0)
	}
	if s, err := readStore(data, access{certificates: true}); err != nil || len(s.trusted) != 1 {
		t.Errorf("%v, %v", s, err)
	}
}
