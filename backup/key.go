package backup

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
)

// Key seals what is put into the store, with AES-256-GCM. A nil Key leaves everything as it is.
type Key struct {
	aead             cipher.AEAD
	allowUnencrypted bool
	previous         *Key
}

// WithPrevious returns a key that also reads objects that were encrypted with old, from before a key rotation.
func (k *Key) WithPrevious(old *Key) *Key {
	if k == nil {
		return old
	}
	both := *k
	both.previous = k.previous.WithPrevious(old)
	return &both
}

// AllowUnencrypted returns a key that also reads unencrypted objects, for a backup that began without a key. Nothing authenticates those
// objects: anyone with write access to the store can forge them.
func (k *Key) AllowUnencrypted() *Key {
	if k == nil {
		return nil
	}
	return &Key{aead: k.aead, allowUnencrypted: true, previous: k.previous}
}

// ErrKey: the backup was written with another key, with one while none is given, or without one while one is given.
var ErrKey = errors.New("backup.key.file does not match the backup")

var errNoKey = fmt.Errorf("%w: the object is encrypted; pass --key-file", ErrKey)

// minKeyBytes is how many bytes a key file has at least.
const minKeyBytes = 16

// ReadKey makes a key of a file's content, whatever that is: all nodes have the same file. An empty name gives no key.
func ReadKey(name string) (*Key, error) {
	if name == "" {
		return nil, nil
	}
	secret, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("backup.key.file: %w", err)
	}
	if secret = bytes.TrimSpace(secret); len(secret) < minKeyBytes {
		return nil, fmt.Errorf("backup.key.file: %s has %d bytes; a key needs at least %d (head -c 32 /dev/urandom | base64 > FILE)", name, len(secret), minKeyBytes)
	}
	sum := sha256.Sum256(secret)
	block, err := aes.NewCipher(sum[:])
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	return &Key{aead: aead}, err
}

// sealBytes is how much longer sealed bytes are.
const sealBytes = 12 + 16

// The byte in a file that says whether it is sealed.
const (
	plain  = 0
	sealed = 1
)

func (k *Key) mark() byte {
	if k == nil {
		return plain
	}
	return sealed
}

// seal returns nonce, ciphertext and tag.
func (k *Key) seal(b []byte) []byte {
	if k == nil {
		return b
	}
	nonce := make([]byte, k.aead.NonceSize(), len(b)+sealBytes)
	_, _ = rand.Read(nonce) // it never fails
	return k.aead.Seal(nonce, nonce, b, nil)
}

// sealInPlace is like seal, but overwrites b, and returns the nonce separately.
func (k *Key) sealInPlace(b []byte) (nonce, sealed []byte) {
	if k == nil {
		return nil, b
	}
	nonce = make([]byte, k.aead.NonceSize())
	_, _ = rand.Read(nonce) // it never fails
	return nonce, k.aead.Seal(b[:0], nonce, b, nil)
}

// open returns what was sealed.
func (k *Key) open(mark byte, b []byte) ([]byte, error) {
	switch {
	case mark == plain && k != nil && !k.allowUnencrypted:
		return nil, fmt.Errorf("%w: the object is not encrypted, so anyone with write access to the store may have written it; "+
			"if it dates from before the key was set, pass --allow-unencrypted", ErrKey)
	case mark == plain:
		return b, nil
	case mark != sealed:
		return nil, fmt.Errorf("%w: unknown encryption scheme %d", ErrNewer, mark)
	case k == nil:
		return nil, errNoKey
	case len(b) < sealBytes:
		return nil, fmt.Errorf("%w: the object is truncated", ErrDamaged)
	}
	n := k.aead.NonceSize()
	out, err := k.aead.Open(nil, b[:n], b[n:], nil)
	if err != nil && k.previous != nil {
		return k.previous.open(mark, b)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w; the object is corrupt, or needs an earlier key (--old-key-file)", ErrKey, err)
	}
	return out, nil
}
