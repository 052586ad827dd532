package controller

import (
	"encoding/base64"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// DelegationToken lets a client authenticate as the token's owner (KIP-48). Its secret is not stored: each broker
// derives it from the ID and delegation.token.secret.key. Times are Unix milliseconds.
type DelegationToken struct {
	ID        string
	Owner     security.Principal
	Requester security.Principal
	Renewers  []security.Principal // may renew and expire the token, like the owner
	Issued    int64
	Max       int64 // the latest possible Expiry
	Expiry    int64
}

// OwnedBy reports whether a principal may renew and expire the token.
func (t *DelegationToken) OwnedBy(p security.Principal) bool {
	return t.Owner == p || slices.Contains(t.Renewers, p)
}

func (t *DelegationToken) expired(now int64) bool { return t.Max < now || t.Expiry < now }

// CreateToken creates a delegation token. The result is the DelegationToken.
type CreateToken struct {
	ID        [16]byte // random; the quorum fills it in (Randomized)
	Owner     security.Principal
	Requester security.Principal
	Renewers  []security.Principal
	Lifetime  int64 // the maximum lifetime, in milliseconds
	Renewal   int64 // the time until the initial expiry, in milliseconds
}

// RenewToken extends the validity of a token. The result is the new expiry time (int64, Unix milliseconds).
//
// Errors: DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_EXPIRED, DELEGATION_TOKEN_OWNER_MISMATCH.
type RenewToken struct {
	ID      string
	By      security.Principal
	Renewal int64 // milliseconds from now
}

// ExpireToken changes the expiry time of a token, or removes the token if After is negative. The result and errors are
// those of RenewToken.
type ExpireToken struct {
	ID    string
	By    security.Principal
	After int64 // milliseconds from now
}

// TokenChanged holds the complete new state of a token. The first such event creates the token.
type TokenChanged struct{ Token DelegationToken }

// TokenRemoved removes a token.
type TokenRemoved struct{ ID string }

func (CreateToken) command() {}
func (RenewToken) command()  {}
func (ExpireToken) command() {}

func (*TokenChanged) kind() eventKind { return kindTokenChanged }
func (*TokenRemoved) kind() eventKind { return kindTokenRemoved }

func (e *TokenChanged) code(c *coder) { codeToken(c, &e.Token) }
func (e *TokenRemoved) code(c *coder) { c.str(&e.ID) }

func codePrincipal(c *coder, p *security.Principal) {
	c.str(&p.Type)
	c.str(&p.Name)
}

func codeToken(c *coder, t *DelegationToken) {
	c.str(&t.ID)
	codePrincipal(c, &t.Owner)
	codePrincipal(c, &t.Requester)
	sliceOf(c, &t.Renewers, codePrincipal)
	c.int64(&t.Issued)
	c.int64(&t.Max)
	c.int64(&t.Expiry)
}

// Token returns a delegation token, or nil. It may have expired since.
func (img *Image) Token(id string) *DelegationToken {
	t, _ := img.tokens.Get(id)
	return t
}

// Tokens iterates over the delegation tokens, sorted by ID.
func (img *Image) Tokens() iter.Seq[*DelegationToken] { return img.tokens.values() }

// Randomize fills in the ID.
func (c CreateToken) Randomize(read func([]byte)) Command {
	if c.ID == [16]byte{} {
		read(c.ID[:])
		c.ID = toUUID(c.ID)
	}
	return c
}

// addMillis adds a duration to a time, both in milliseconds. It saturates instead of overflowing.
func addMillis(now, by int64) int64 {
	if by > math.MaxInt64-now {
		return math.MaxInt64
	}
	return now + by
}

func (d *decision) createToken(c CreateToken) DelegationToken {
	now := d.now.UnixMilli()
	t := DelegationToken{
		ID: base64.RawURLEncoding.EncodeToString(c.ID[:]), Owner: c.Owner, Requester: c.Requester, Renewers: c.Renewers,
		Issued: now, Max: addMillis(now, c.Lifetime),
	}
	t.Expiry = min(t.Max, addMillis(now, c.Renewal))
	d.emit(&TokenChanged{t})
	return t
}

func (d *decision) renewToken(c RenewToken) (int64, error) {
	t, now := d.img.Token(c.ID), d.now.UnixMilli()
	switch {
	case t == nil:
		return 0, kafkaproto.ErrDelegationTokenNotFound
	case t.expired(now):
		return 0, kafkaproto.ErrDelegationTokenExpired
	case !t.OwnedBy(c.By):
		return 0, kafkaproto.ErrDelegationTokenOwnerMismatch
	}
	return d.moveExpiry(t, addMillis(now, c.Renewal)), nil
}

func (d *decision) expireToken(c ExpireToken) (int64, error) {
	t, now := d.img.Token(c.ID), d.now.UnixMilli()
	switch {
	case t == nil:
		return 0, kafkaproto.ErrDelegationTokenNotFound
	case !t.OwnedBy(c.By):
		return 0, kafkaproto.ErrDelegationTokenOwnerMismatch
	case c.After < 0:
		d.emit(&TokenRemoved{t.ID})
		return now, nil
	case t.expired(now):
		return 0, kafkaproto.ErrDelegationTokenExpired
	}
	return d.moveExpiry(t, addMillis(now, c.After)), nil
}

func (d *decision) moveExpiry(t *DelegationToken, to int64) int64 {
	changed := *t
	changed.Expiry = min(t.Max, to)
	d.emit(&TokenChanged{changed})
	return changed.Expiry
}

// tokensKey is the key of the timer that removes expired tokens.
const tokensKey = "tokens"

// maxTokensRemoved limits the removals in one batch, as in Kafka.
const maxTokensRemoved = 1000

func (d *decision) scheduleTokenRemoval(after time.Duration) {
	if d.defaults.TokenCheckInterval > 0 {
		d.timers = append(d.timers, machine.Timer{Key: tokensKey, At: d.now.Add(after)})
	}
}

func (d *decision) tokensTimer() {
	removed := 0
	for t := range d.img.Tokens() {
		if !t.expired(d.now.UnixMilli()) {
			continue
		}
		if removed == maxTokensRemoved {
			d.scheduleTokenRemoval(0)
			return
		}
		d.emit(&TokenRemoved{t.ID})
		removed++
	}
	d.scheduleTokenRemoval(d.defaults.TokenCheckInterval)
}

func (b *builder) changeToken(e *TokenChanged) {
	b.img.tokens.Set(e.Token.ID, &e.Token)
}

func (b *builder) removeToken(e *TokenRemoved) error {
	if _, ok := b.img.tokens.Delete(e.ID); !ok {
		return fmt.Errorf("%w: no delegation token %s", ErrMisfit, e.ID)
	}
	return nil
}
