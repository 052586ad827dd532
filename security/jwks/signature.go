package jwks

import (
	"cmp"
	"crypto"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	// absentKeyPause is how long tokens of a key that the issuer lacked are rejected without another fetch.
	absentKeyPause = 5 * time.Second
	maxAbsentKeys  = 1024
	// maxWaiting limits the tokens that wait for a fetch. Anyone can send them, and their wait outlasts a closed connection.
	maxWaiting = 1024
)

// keyHash stands for the key that a token needs. It is a hash, because the client chooses the length of a key id.
type keyHash [sha256.Size]byte

var errSignature = errors.New("invalid token signature")

// verifySignature returns the payload of a token, and the key that signed it.
//
// A token of an unknown key may be the first after a rotation. Clients treat a rejection as fatal, so it is rejected only if a fetch
// that began after its arrival, or a recent one for the same key, did not return that key. The tokens of all keys wait for the same
// fetch, so a stale or forged token delays a new key by requestPause at most.
func (i *Issuer) verifySignature(token string, signed *jose.JSONWebSignature) ([]byte, crypto.PublicKey, error) {
	id := signed.Signatures[0].Header.KeyID
	set := i.keys.Load()
	payload, key, err := set.verify(signed)
	if (err == nil || set.has(id)) && i.checkAge(set) == nil {
		return payload, key, err
	}
	hash := keyHash(sha256.Sum256([]byte(cmp.Or(id, token))))
	if err != nil && i.recentlyAbsent(hash) {
		return nil, nil, err
	}
	running, next := i.request()
	defer i.waiting.Add(-1)
	if i.waiting.Add(1) > maxWaiting {
		return nil, nil, i.unavailable(fmt.Errorf("%d tokens are waiting for its keys", maxWaiting))
	}
	timeout := i.o.Env.Clock.NewTimer(fetchTime)
	defer timeout.Stop()
	for _, f := range []*fetch{running, next} {
		if f == nil {
			continue
		}
		select {
		case <-f.done:
		case <-timeout.C():
			return nil, nil, i.unavailable(fmt.Errorf("no keys within %s", fetchTime))
		}
		if f.err != nil {
			continue
		}
		if payload, key, err = i.keys.Load().verify(signed); err == nil {
			return payload, key, nil
		}
	}
	if next.err != nil {
		return nil, nil, i.unavailable(next.err)
	}
	i.markAbsent(hash)
	return nil, nil, err
}

// verify tries the keys with the id that the token names, and those without one.
func (s *keySet) verify(signed *jose.JSONWebSignature) ([]byte, crypto.PublicKey, error) {
	id := signed.Signatures[0].Header.KeyID
	tried := false
	for _, k := range s.keys {
		if id == "" || k.KeyID == "" || k.KeyID == id {
			if payload, err := signed.Verify(k); err == nil {
				return payload, k.Key, nil
			}
			tried = true
		}
	}
	if tried {
		return nil, nil, errSignature
	}
	return nil, nil, fmt.Errorf("the issuer has no key %.100q", id)
}

func (s *keySet) has(id string) bool {
	return id != "" && slices.ContainsFunc(s.keys, func(k jose.JSONWebKey) bool { return k.KeyID == id })
}

func (i *Issuer) recentlyAbsent(hash keyHash) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	at, ok := i.absent[hash]
	return ok && i.o.Env.Clock.Now().Sub(at) < absentKeyPause
}

func (i *Issuer) markAbsent(hash keyHash) {
	i.mu.Lock()
	defer i.mu.Unlock()
	now := i.o.Env.Clock.Now()
	maps.DeleteFunc(i.absent, func(_ keyHash, at time.Time) bool { return now.Sub(at) >= absentKeyPause })
	if len(i.absent) < maxAbsentKeys {
		i.absent[hash] = now
	}
}
