package node

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

// passwords checks those that come with each HTTP request. To compare one with a SCRAM credential takes thousands of hashes, by design; so the
// result is remembered as long as the credential is the same. Who guesses has to wait.
type passwords struct {
	now func() time.Time
	key [32]byte // of the hashes below: the passwords themselves are not kept

	mu      sync.Mutex
	right   map[[32]byte]string // of a user and a password, the stored key that they fit
	guesses map[netip.Addr]guesses
	noted   map[security.Client]time.Time // when a login was noted last
}

// guesses are the failed logins of an address.
type guesses struct {
	count int
	last  time.Time
}

const (
	mostGuesses  = 10
	guessPause   = time.Minute
	noteInterval = 10 * time.Minute
	mostKnown    = 10_000 // entries of each map; a full one is emptied
)

func newPasswords(now func() time.Time) *passwords {
	p := &passwords{now: now, right: map[[32]byte]string{}, guesses: map[netip.Addr]guesses{}, noted: map[security.Client]time.Time{}}
	_, _ = rand.Read(p.key[:]) // it never fails
	return p
}

// isOf checks a password against the SCRAM credentials of a user.
func (p *passwords) isOf(image *controller.Image, user, password string) bool {
	h := hmac.New(sha256.New, p.key[:])
	fmt.Fprintf(h, "%d %s%s", len(user), user, password)
	given := [32]byte(h.Sum(nil))
	p.mu.Lock()
	known := p.right[given]
	p.mu.Unlock()
	for _, m := range []security.ScramMechanism{security.ScramSHA512, security.ScramSHA256} {
		c := image.ScramCredential(user, m)
		if c == nil {
			continue
		}
		stored := c.StoredKey.Reveal()
		if known != "" && known == stored {
			return true
		}
		made, err := security.NewScramCredential(m, config.NewSecret(password), c.Salt, c.Iterations)
		if err == nil && subtle.ConstantTimeCompare([]byte(made.StoredKey.Reveal()), []byte(stored)) == 1 {
			p.mu.Lock()
			defer p.mu.Unlock()
			makeRoom(p.right)
			p.right[given] = stored
			return true
		}
	}
	return false
}

func makeRoom[K comparable, V any](m map[K]V) {
	if len(m) >= mostKnown {
		clear(m)
	}
}

// mayTry returns an error for an address from which too many passwords were wrong of late.
func (p *passwords) mayTry(from netip.Addr) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	g := p.guesses[from]
	if wait := guessPause - p.now().Sub(g.last); g.count >= mostGuesses && wait > 0 {
		return admin.ErrRefused(fmt.Sprintf("%d logins from %v have failed: wait for %d s", g.count, from, int(wait.Seconds())+1))
	}
	return nil
}

// failed counts a wrong password. An address is forgiven when it has waited.
func (p *passwords) failed(from netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	makeRoom(p.guesses)
	g := p.guesses[from]
	if p.now().Sub(g.last) > guessPause {
		g.count = 0
	}
	p.guesses[from] = guesses{g.count + 1, p.now()}
}

// isNews tells whether a login is to be noted: each request brings one.
func (p *passwords) isNews(who security.Client) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	if last, ok := p.noted[who]; ok && now.Sub(last) < noteInterval {
		return false
	}
	makeRoom(p.noted)
	p.noted[who] = now
	return true
}
