package certs

import (
	"errors"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
)

var fuzzAccess = access{store: "storepass", key: "keypass"}

func seeds(f *testing.F, pattern string) (files [][]byte) {
	names, _ := filepath.Glob(filepath.Join("testdata", pattern))
	if len(names) == 0 {
		f.Fatalf("no seeds match %s", pattern)
	}
	for _, name := range names {
		files = append(files, file(f, filepath.Base(name)))
	}
	return files
}

// fuzzStore calls a parser directly, because readStore would hide its panics. A trust store is read without a password, and so without the
// checksum that stops most mutations.
func fuzzStore(f *testing.F, files [][]byte, parse func([]byte, access) (*store, error)) {
	for _, data := range files {
		f.Add(data, false)
		f.Add(data, true)
	}
	f.Fuzz(func(t *testing.T, data []byte, trustStore bool) {
		a := fuzzAccess
		if trustStore {
			a = access{certificates: true}
		}
		s, err := parse(data, a)
		if err != nil {
			return
		}
		for _, k := range s.keys {
			if len(k.chain) == 0 || (k.key == nil) != trustStore {
				t.Fatalf("a key of type %T with %d certificates", k.key, len(k.chain))
			}
		}
		if slices.Contains(s.trust(), nil) {
			t.Fatal("a trusted certificate is nil")
		}
	})
}

func FuzzPKCS12(f *testing.F) { fuzzStore(f, seeds(f, "*.p12"), readPKCS12) }

func FuzzJKS(f *testing.F) { fuzzStore(f, seeds(f, "*.jks"), readJKS) }

func FuzzPEM(f *testing.F) {
	files := seeds(f, "key*.pem")
	for i := range files {
		files[i] = append(files[i], file(f, "chain.pem")...)
	}
	fuzzStore(f, files, readPEM)
}

// FuzzEncryptedKey reaches the key derivations and ciphers, RC2 among them.
func FuzzEncryptedKey(f *testing.F) {
	for _, text := range seeds(f, "key-*.pem") {
		if der, err := decodeBlock(string(pemBlock.FindSubmatch(text)[2])); err == nil {
			f.Add(der, fuzzAccess.key)
		}
	}
	f.Fuzz(func(t *testing.T, der []byte, password string) {
		if key, err := decryptKey(der, access{store: password, key: password}); (key == nil) == (err == nil) {
			t.Fatalf("key %T, error %v", key, err)
		}
	})
}

// One corrupt byte must not exhaust the memory of a broker that reloads its store.
func TestJKSWithHugeCountsIsCorrupt(t *testing.T) {
	const keyEntry = "\xfe\xed\xfe\xed\x00\x00\x00\x02\x00\x00\x00\x01" + "\x00\x00\x00\x01\x00\x01a" + "datetime"
	for name, rest := range map[string]string{"key size": "\xff\xff\xff\xff", "chain length": "\x00\x00\x00\x00\xff\xff\xff\xff"} {
		data := append([]byte(keyEntry+rest), make([]byte, 40)...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := readStore(data, fuzzAccess)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, errDamaged) || allocated > 64<<20 {
			t.Errorf("%s: %v, after allocating %d bytes", name, err, allocated)
		}
	}
}
