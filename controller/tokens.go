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

// DelegationToken is a token with which a client can log in as its owner (KIP-48). Its secret is not here: every broker computes it
// from the id and delegation.token.secret.key. Times are milliseconds since 1970.
type DelegationToken struct {
	ID        string
	Owner     security.Principal
	Requester security.Principal
	Renewers  []security.Principal // may renew and expire it, as the owner may
	Issued    int64
	Max       int64 // it can't be renewed beyond
	Expiry    int64
}

// OwnedBy tells whether a principal may renew and expire the token.
func (t *DelegationToken) OwnedBy(p security.Principal) bool {
	return t.Owner == p || slices.Contains(t.Renewers, p)
}

func (t *DelegationToken) expired(now int64) bool { return t.Max < now || t.Expiry < now }

// CreateToken makes a delegation token. Answered with DelegationToken.
type CreateToken struct {
	ID        [16]byte // random; quorum fills it in (Randomized)
	Owner     security.Principal
	Requester security.Principal
	Renewers  []security.Principal
	Lifetime  int64 // milliseconds until it can't be renewed any more
	Renewal   int64 // milliseconds that it is good for at first
}

// RenewToken makes a token good for longer. Answered with the new end (int64, milliseconds since 1970).
// Errors: DELEGATION_TOKEN_NOT_FOUND, DELEGATION_TOKEN_EXPIRED, DELEGATION_TOKEN_OWNER_MISMATCH.
type RenewToken struct {
	ID      string
	By      security.Principal
	Renewal int64 // milliseconds from now on
}

// ExpireToken moves the end of a token or, if After is negative, removes it. Answered with the new end, as RenewToken. Same errors.
type ExpireToken struct {
	ID    string
	By    security.Principal
	After int64 // milliseconds from now on
}

// TokenChanged is the whole new state of a token. The first one makes it.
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

// Tokens iterates over the delegation tokens, by id.
func (img *Image) Tokens() iter.Seq[*DelegationToken] { return img.tokens.values() }

// Randomize fills in the id.
func (c CreateToken) Randomize(read func([]byte)) Command {
	if c.ID == [16]byte{} {
		read(c.ID[:])
		c.ID = toUUID(c.ID)
	}
	return c
}

// later adds a duration to a time, both in milliseconds, without an overflow.
func later(now, by int64) int64 {
	if by > math.MaxInt64-now {
		return math.MaxInt64
	}
	return now + by
}

func (d *decision) createToken(c CreateToken) DelegationToken {
	now := d.now.UnixMilli()
	t := DelegationToken{
		ID: base64.RawURLEncoding.EncodeToString(c.ID[:]), Owner: c.Owner, Requester: c.Requester, Renewers: c.Renewers,
		Issued: now, Max: later(now, c.Lifetime),
	}
	t.Expiry = min(t.Max, later(now, c.Renewal))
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
	return d.moveExpiry(t, later(now, c.Renewal)), nil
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
	return d.moveExpiry(t, later(now, c.After)), nil
}

func (d *decision) moveExpiry(t *DelegationToken, to int64) int64 {
	changed := *t
	changed.Expiry = min(t.Max, to)
	d.emit(&TokenChanged{changed})
	return changed.Expiry
}

// tokensKey is the timer at which expired tokens are removed.
const tokensKey = "tokens"

// maxTokensRemoved bounds one batch, as Kafka does.
const maxTokensRemoved = 1000

func (d *decision) removeTokensLater(after time.Duration) {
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
			d.removeTokensLater(0)
			return
		}
		d.emit(&TokenRemoved{t.ID})
		removed++
	}
	d.removeTokensLater(d.defaults.TokenCheckInterval)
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
