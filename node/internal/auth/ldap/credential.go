package ldap

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/security"
)

// credential is the security.Credential of an LDAP user. It keeps the password, because only a bind shows whether an
// account has been locked or disabled, or its password changed.
type credential struct {
	directory *Directory
	user      string // as the client sent it
	password  config.Secret
	identity  identity

	mu       sync.Mutex
	due      time.Time
	checking bool
	revoked  error
}

// Check implements security.Credential. It never blocks: it reports the last result, and repeats the authentication in the background when
// that is due. An unavailable directory revokes nothing.
func (c *credential) Check(now time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.revoked == nil && !c.checking && !now.Before(c.due) {
		c.checking = true
		go c.recheck(now)
	}
	return c.revoked
}

func (c *credential) recheck(now time.Time) {
	c.directory.rechecks <- struct{}{}
	login, err := c.Renew(now)
	<-c.directory.rechecks
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checking = false
	switch {
	case errors.Is(err, ErrUnavailable):
		c.due = now.Add(c.directory.o.CacheTime)
	case err != nil:
		c.revoked = fmt.Errorf("%w: %w", security.ErrCredentialRevoked, err)
	case c.identity != identity{login.Principal.Name, login.Groups}:
		c.revoked = fmt.Errorf("%w: the user's name or groups have changed in the directory", security.ErrCredentialRevoked)
	default:
		c.due = login.Credential.(*credential).due
	}
}

// Renew returns the user's current login, for a console session. It may block.
func (c *credential) Renew(now time.Time) (*security.Login, error) {
	return c.directory.Authenticate(now, c.user, c.password)
}
