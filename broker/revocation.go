package broker

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/security"
)

// credentials are what a connection has authenticated with. The reader sets them and the sweeper checks them, so requests pay nothing for
// revocation. The expiry of a SASL session is left to conn.authCheckAfter, because an idle client may still re-authenticate after it (KIP-368).
type credentials struct {
	certificate atomic.Pointer[security.Login]
	sasl        atomic.Pointer[security.Login]
	invalid     atomic.Bool // at the previous sweep
	ended       atomic.Bool // the connection is draining, and starts no further request
}

func (c *credentials) present() bool { return c.certificate.Load() != nil || c.sasl.Load() != nil }

func (c *credentials) byToken() bool {
	login := c.sasl.Load()
	return login != nil && login.ByToken
}

// revoked returns an error at the second sweep in a row that finds a credential invalid. The delay lets a client that changes its own password
// receive the response.
func (c *credentials) revoked(now time.Time) error {
	for _, login := range [...]*security.Login{c.certificate.Load(), c.sasl.Load()} {
		if login == nil || login.Credential == nil {
			continue
		}
		if err := login.Credential.Check(now); err != nil {
			if !c.invalid.Swap(true) {
				return nil
			}
			return fmt.Errorf("session ended: %w", err)
		}
	}
	c.invalid.Store(false)
	return nil
}

// endSession disconnects a client whose credentials were revoked. It still gets the responses to the requests that have been started.
func (c *conn) endSession(reason error) {
	c.credentials.ended.Store(true)
	c.drain(reason)
}
