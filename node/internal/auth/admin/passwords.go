package admin

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"runtime"
	"sync"
	"time"

	adminhttp "github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/internal/system/resources"
	"github.com/streambus/streambus/node/internal/auth/ldap"
	"github.com/streambus/streambus/security"
)

const (
	// MaxFailures is the number of wrong passwords after which a user is locked out at one client address.
	MaxFailures = 10
	lockoutTime = time.Minute
	maxEntries  = 10_000 // the capacity of each cache
	// evictionSample is how many counters are compared when one has to be dropped.
	evictionSample = 32
)

// digest stands in for client input as a map key: it has a fixed size and keeps no password.
type digest [sha256.Size]byte

// passwords verifies the passwords that come with every request. SCRAM takes thousands of hashes by design, so a result
// is cached while its credential is valid. Failures count per user and address, so that users behind one proxy do not
// lock each other out.
type passwords struct {
	sources *Sources
	// external is set for the users of a directory, which has its own cache and limits, and ignores case and spaces in names.
	external bool
	key      []byte
	now      func() time.Time
	throttle *throttle
	hashing  chan struct{} // semaphore that leaves half of the CPUs to the broker
	// attempts serialize the attempts of a user at an address, so that concurrent guesses can't outrun the counter.
	attempts *resources.Semaphore[digest]

	mu       sync.Mutex
	verified map[digest]verifiedLogin // by user and password
	failures map[digest]failures      // by user and address
	known    map[digest]bool          // by user and address: has authenticated from there
}

type failures struct {
	count int
	last  time.Time
}

func (f failures) countAt(now time.Time) int {
	if now.Sub(f.last) >= lockoutTime {
		return 0
	}
	return f.count
}

func newPasswords(sources *Sources, now func() time.Time) *passwords {
	return &passwords{
		sources: sources, key: []byte(rand.Text()), now: now, throttle: newThrottle(), hashing: make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)),
		attempts: resources.NewSemaphore[digest](resources.SemaphoreLimits{SlotsPerKey: 1}),
		verified: map[digest]verifiedLogin{}, failures: map[digest]failures{}, known: map[digest]bool{},
	}
}

func (p *passwords) digest(user, other string) digest {
	h := hmac.New(sha256.New, p.key)
	fmt.Fprintf(h, "%d %s%s", len(user), user, other)
	return digest(h.Sum(nil))
}

func (p *passwords) clientKey(user string, from netip.Addr) digest {
	if p.external {
		user = ldap.FoldName(user)
	}
	return p.digest(user, from.String())
}

func (p *passwords) verifyUncached(now time.Time, user, password string) (verifiedLogin, error) {
	if !p.external {
		p.hashing <- struct{}{}
		defer func() { <-p.hashing }()
	}
	return p.sources.verifyPassword(now, user, password)
}

// verify calls check, subject to the throttle of the client's address. A user who has authenticated from there before
// is limited only by the lockout. That exemption must not depend on the password, or a fast response would confirm a
// guess.
func (p *passwords) verify(ctx context.Context, from netip.Addr, user, password string) (verifiedLogin, error) {
	client := p.clientKey(user, from)
	now := p.now() // before the waits, so that the attempts which queue up behind a slow query share its result
	endAttempt, err := p.attempts.Acquire(ctx, client)
	if err != nil {
		return verifiedLogin{}, tooManyAttempts(from)
	}
	defer endAttempt()
	p.mu.Lock()
	known := p.known[client]
	p.mu.Unlock()
	if known {
		return p.check(now, from, user, password)
	}
	release, err := p.throttle.acquire(ctx, p.now(), from)
	if err != nil {
		return verifiedLogin{}, tooManyAttempts(from)
	}
	if p.external {
		release = releaseInTime(release)
	}
	result, err := p.check(now, from, user, password)
	release(isWrongPassword(err))
	if err != nil {
		return verifiedLogin{}, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.known) >= maxEntries {
		clear(p.known)
	}
	p.known[client] = true
	return result, nil
}

func tooManyAttempts(from netip.Addr) error {
	return adminhttp.ErrRefused(fmt.Sprintf("too many authentication attempts from %v: try again later", from))
}

// isWrongPassword reports whether an attempt has shown that a password is wrong. That may also be so during an outage of the directory,
// if a local user has the same name.
func isWrongPassword(err error) bool {
	_, rejected := errors.AsType[*security.LoginError](err)
	return rejected
}

// check verifies a password and counts failures. During a lockout it rejects even the correct password, because the
// response would otherwise confirm a guess.
func (p *passwords) check(now time.Time, from netip.Addr, user, password string) (verifiedLogin, error) {
	client := p.clientKey(user, from)
	given := p.digest(user, password)
	p.mu.Lock()
	failed := p.failures[client]
	cached, ok := p.verified[given]
	p.mu.Unlock()
	if failed.countAt(now) >= MaxFailures {
		wait := lockoutTime - now.Sub(failed.last)
		return verifiedLogin{}, adminhttp.ErrRefused(fmt.Sprintf("%d failed logins for this user from %v: wait for %d s", failed.count, from, int(wait.Seconds())+1))
	}
	if ok && cached.login.Check(now) == nil {
		return cached, nil
	}
	result, err := p.verifyUncached(now, user, password)
	if result.mechanism == ldapMechanism || err != nil && !isWrongPassword(err) {
		return result, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		if len(p.failures) >= maxEntries {
			p.evictCounterLocked(now)
		}
		p.failures[client] = failures{failed.countAt(now) + 1, now}
		return verifiedLogin{}, err
	}
	if len(p.verified) >= maxEntries {
		clear(p.verified)
	}
	p.verified[given] = result
	return result, nil
}

// evictCounterLocked drops a low counter, so that a flood of made-up names does not lift a lockout.
func (p *passwords) evictCounterLocked(now time.Time) {
	var lowest digest
	seen := 0
	for client, f := range p.failures {
		if seen == 0 || f.countAt(now) < p.failures[lowest].countAt(now) {
			lowest = client
		}
		if seen++; seen == evictionSample {
			break
		}
	}
	delete(p.failures, lowest)
}
