package ldap

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

// credential is the security.Credential of an LDAP user. It keeps the password, because only a bind shows whether an
// account has been locked or disabled, or its password changed.
type credential struct {
	directory *Directory
	user      string // as the client sent it
	password  config.Secret
	identity  identity

	mu            sync.Mutex
	verifiedUntil time.Time // the end of the last successful result's cache time
	due           time.Time // of the next recheck
	checkingSince time.Time // zero between rechecks
	failure       error     // why the last recheck had no result, or nil
	ended         error
}

// Check implements security.Credential. It never blocks: it reports the last result, and repeats the authentication in the background when
// that is due. While rechecks have no result, the login stays valid for Options.OutageGrace. One that is still waiting for
// others has no result either, so the limit holds however many users are connected.
func (c *credential) Check(now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	checking := !c.checkingSince.IsZero()
	if checking && c.failure == nil && c.directory.o.Servers.isOverdue(now.Sub(c.checkingSince)) {
		c.failure = unavailable(errors.New("the recheck is waiting for those of other users"))
	}
	if c.ended == nil && c.failure != nil && now.Sub(c.verifiedUntil) >= c.directory.o.OutageGrace {
		c.ended = fmt.Errorf("sasl.provider.outage.grace.ms has passed: %w", c.failure)
	}
	if c.ended == nil && !checking && !now.Before(c.due) {
		c.checkingSince = now
		go c.recheck(now)
	}
	return c.ended
}

func (c *credential) recheck(now time.Time) {
	release := c.directory.admission.admitRecheck(c.user)
	login, err := c.directory.authenticate(now, c.user, c.password, forRecheck)
	release()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checkingSince = time.Time{}
	c.failure = nil
	switch {
	case errors.Is(err, security.ErrProviderUnavailable):
		c.failure = err
		c.due = c.directory.o.Env.Clock.Now().Add(min(c.directory.o.CacheTime, retryInterval))
	case err != nil:
		c.ended = fmt.Errorf("%w: %w", security.ErrCredentialRevoked, err)
	case c.identity != identity{login.Principal.Name, login.Groups}:
		c.ended = fmt.Errorf("%w: the user's name or groups have changed in the directory", security.ErrCredentialRevoked)
	default:
		c.verifiedUntil = login.Credential.(*credential).verifiedUntil
		c.due = c.verifiedUntil
	}
}

// Renew returns the user's current login, for a console session. It may block.
func (c *credential) Renew(now time.Time) (*security.Login, error) {
	return c.directory.Authenticate(now, c.user, c.password)
}
