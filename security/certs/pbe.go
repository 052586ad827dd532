package certs

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"hash"
	"unicode/utf16"
)

// Password-based encryption of key stores and private keys. There are three families:
//
//	PBES2          RFC 8018, 6.2: what openssl and keytool write today
//	PKCS #12's     RFC 7292, appendix B: keytool before JDK 16, `openssl pkcs8 -v1 PBE-SHA1-3DES`
//	PBES1          RFC 8018, 6.1: `openssl pkcs8 -v1 PBE-MD5-DES`
//
// Java 17 reads keys in PEM only if they are of the last two.

// maxIterations bounds the work that a damaged file can ask for.
const maxIterations = 2_000_000

// encryption returns a key of a certain size, and an initialization vector of 8 bytes.
type encryption struct {
	derive  func(password string, salt []byte, iterations int) (key, iv []byte)
	newWith func(key []byte) (cipher.Block, error)
}

// pkcs is the root of the numbers of PKCS.
func pkcs(numbers ...int) string {
	return append(asn1.ObjectIdentifier{1, 2, 840, 113549, 1}, numbers...).String()
}

// encryptions are all but PBES2, by their object identifiers.
var encryptions = map[string]encryption{
	pkcs(5, 3):     {func(p string, s []byte, n int) ([]byte, []byte) { return deriveOld(md5.New, p, s, n) }, des.NewCipher},
	pkcs(5, 10):    {func(p string, s []byte, n int) ([]byte, []byte) { return deriveOld(sha1.New, p, s, n) }, des.NewCipher},
	pkcs(12, 1, 3): {deriveFor12(24), des.NewTripleDESCipher},
	pkcs(12, 1, 4): {deriveFor12(16), func(key []byte) (cipher.Block, error) { return des.NewTripleDESCipher(append(key, key[:8]...)) }},
	pkcs(12, 1, 5): {deriveFor12(16), newRC2},
	pkcs(12, 1, 6): {deriveFor12(5), newRC2},
}

// decrypt returns errPassword if the password does not fit.
func decrypt(algorithm pkix.AlgorithmIdentifier, data []byte, password string) ([]byte, error) {
	if algorithm.Algorithm.String() == pkcs(5, 13) {
		block, iv, err := forPBES2(algorithm, password)
		if err != nil {
			return nil, err
		}
		return decryptCBC(block, iv, data)
	}
	e, ok := encryptions[algorithm.Algorithm.String()]
	if !ok {
		return nil, fmt.Errorf("it is encrypted by algorithm %v, which is not supported", algorithm.Algorithm)
	}
	var parameters struct {
		Salt       []byte
		Iterations int
	}
	if err := decode(algorithm.Parameters.FullBytes, &parameters); err != nil || parameters.Iterations > maxIterations {
		return nil, errDamaged
	}
	key, iv := e.derive(password, parameters.Salt, parameters.Iterations)
	block, err := e.newWith(key)
	if err != nil {
		return nil, err
	}
	return decryptCBC(block, iv, data)
}

func decryptCBC(block cipher.Block, iv, data []byte) ([]byte, error) {
	size := block.BlockSize()
	if len(data) == 0 || len(data)%size != 0 || len(iv) != size {
		return nil, errDamaged
	}
	plain := make([]byte, len(data))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	padding := int(plain[len(plain)-1])
	if padding == 0 || padding > size || !bytes.Equal(plain[len(plain)-padding:], bytes.Repeat([]byte{byte(padding)}, padding)) {
		return nil, errPassword
	}
	return plain[:len(plain)-padding], nil
}

// deriveOld is PBKDF1 for DES.
func deriveOld(newHash func() hash.Hash, password string, salt []byte, iterations int) (key, iv []byte) {
	sum := append([]byte(password), salt...)
	for range max(iterations, 1) {
		h := newHash()
		h.Write(sum)
		sum = h.Sum(nil)
	}
	return sum[:8], sum[8:16]
}

func deriveFor12(size int) func(password string, salt []byte, iterations int) (key, iv []byte) {
	return func(password string, salt []byte, iterations int) (key, iv []byte) {
		p := password12(password)
		return derive12(sha1.New, 1, p, salt, iterations, size), derive12(sha1.New, 2, p, salt, iterations, 8)
	}
}

// password12 is a password as PKCS #12 wants it: in UTF-16, with a zero at its end.
func password12(password string) []byte {
	var out []byte
	for _, unit := range append(utf16.Encode([]rune(password)), 0) {
		out = append(out, byte(unit>>8), byte(unit))
	}
	return out
}

// derive12 is the derivation of RFC 7292, appendix B.2. purpose is 1 for keys, 2 for initialization vectors, 3 for checksums.
func derive12(newHash func() hash.Hash, purpose byte, password, salt []byte, iterations, size int) []byte {
	h := newHash()
	v := h.BlockSize()
	fill := func(b []byte) []byte { // repeats b up to a multiple of v
		var out []byte
		for n := (len(b) + v - 1) / v * v; len(out) < n; {
			out = append(out, b[:min(len(b), n-len(out))]...)
		}
		return out
	}
	diversifier := bytes.Repeat([]byte{purpose}, v)
	input := append(fill(salt), fill(password)...)
	var out []byte
	for len(out) < size {
		sum := append(diversifier[:v:v], input...)
		for range max(iterations, 1) {
			h.Reset()
			h.Write(sum)
			sum = h.Sum(nil)
		}
		out = append(out, sum...)
		b := bytes.Repeat(sum, v/len(sum)+1)[:v]
		for at := 0; at < len(input); at += v {
			addOneMore(input[at:at+v], b)
		}
	}
	return out[:size]
}

// addOneMore adds b and 1 to a. Both are large numbers of the same size, and what does not fit is lost.
func addOneMore(a, b []byte) {
	carry := 1
	for i := len(a) - 1; i >= 0; i-- {
		carry += int(a[i]) + int(b[i])
		a[i] = byte(carry)
		carry >>= 8
	}
}

// hashes are the functions that PBKDF2 and checksums can use, by the object identifiers of their HMACs and of themselves.
var hashes = map[string]func() hash.Hash{
	"1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.8": sha256.New224, "1.2.840.113549.2.9": sha256.New,
	"1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New,
	"1.3.14.3.2.26": sha1.New, "2.16.840.1.101.3.4.2.4": sha256.New224, "2.16.840.1.101.3.4.2.1": sha256.New,
	"2.16.840.1.101.3.4.2.2": sha512.New384, "2.16.840.1.101.3.4.2.3": sha512.New,
}

// ciphers are those of PBES2, with the sizes of their keys.
var ciphers = map[string]struct {
	size    int
	newWith func(key []byte) (cipher.Block, error)
}{
	"2.16.840.1.101.3.4.1.2": {16, aes.NewCipher}, "2.16.840.1.101.3.4.1.22": {24, aes.NewCipher}, "2.16.840.1.101.3.4.1.42": {32, aes.NewCipher},
	"1.2.840.113549.3.7": {24, des.NewTripleDESCipher},
}

// forPBES2 returns the cipher and the initialization vector.
func forPBES2(algorithm pkix.AlgorithmIdentifier, password string) (cipher.Block, []byte, error) {
	var parameters struct{ Derivation, Scheme pkix.AlgorithmIdentifier }
	if err := decode(algorithm.Parameters.FullBytes, &parameters); err != nil {
		return nil, nil, errDamaged
	}
	c, ok := ciphers[parameters.Scheme.Algorithm.String()]
	if !ok {
		return nil, nil, fmt.Errorf("it is encrypted by algorithm %v, which is not supported", parameters.Scheme.Algorithm)
	}
	key, err := derivePBKDF2(parameters.Derivation, password, c.size)
	if err != nil {
		return nil, nil, err
	}
	block, err := c.newWith(key)
	return block, parameters.Scheme.Parameters.Bytes, err
}

// derivePBKDF2 returns a key of size bytes.
func derivePBKDF2(algorithm pkix.AlgorithmIdentifier, password string, size int) ([]byte, error) {
	if algorithm.Algorithm.String() != pkcs(5, 12) {
		return nil, fmt.Errorf("its key is derived by algorithm %v, which is not supported", algorithm.Algorithm)
	}
	var parameters struct {
		Salt       []byte
		Iterations int
		Size       int                      `asn1:"optional"`
		Hash       pkix.AlgorithmIdentifier `asn1:"optional"`
	}
	if err := decode(algorithm.Parameters.FullBytes, &parameters); err != nil || parameters.Iterations > maxIterations {
		return nil, errDamaged
	}
	newHash := hashes[parameters.Hash.Algorithm.String()]
	if parameters.Hash.Algorithm == nil {
		newHash = sha1.New
	}
	if newHash == nil {
		return nil, fmt.Errorf("its key is derived by hash %v, which is not supported", parameters.Hash.Algorithm)
	}
	return pbkdf2.Key(newHash, password, parameters.Salt, parameters.Iterations, size)
}

// decode is asn1.Unmarshal of a whole value.
func decode(data []byte, into any) error {
	rest, err := asn1.Unmarshal(data, into)
	if err == nil && len(rest) > 0 {
		err = errDamaged
	}
	return err
}
