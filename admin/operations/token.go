package operations

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// DelegationToken is a user name and a password that authenticate as their owner for a limited time (KIP-48).
type DelegationToken struct {
	ID        string    `json:"id"`             // the user name
	HMAC      string    `json:"hmac,omitempty"` // the password, in base64; empty unless requested
	Owner     string    `json:"owner"`
	Requester string    `json:"requester"` // the principal that created it
	Renewers  []string  `json:"renewers"`  // principals that may renew or expire it, besides the owner
	Issued    time.Time `json:"issued"`
	Expires   time.Time `json:"expires"`
	Latest    time.Time `json:"latest"` // it can be renewed until then
}

// DelegationTokens are sorted by the time when they expire.
type DelegationTokens []DelegationToken

func tokenOf(d kadm.DelegationToken, secret bool) DelegationToken {
	t := DelegationToken{
		ID: d.TokenID, Owner: principalText(d.Owner), Requester: principalText(d.TokenRequesterPrincipal), Renewers: []string{},
		Issued: d.IssueTimestamp, Expires: d.ExpiryTimestamp, Latest: d.MaxTimestamp,
	}
	for _, r := range d.Renewers {
		t.Renewers = append(t.Renewers, principalText(r))
	}
	if secret {
		t.HMAC = base64.StdEncoding.EncodeToString(d.HMAC)
	}
	return t
}

func principalText(p kadm.Principal) string { return p.Type + ":" + p.Name }

// principalsOf reads User:NAME, or NAME.
func principalsOf(list []string) ([]kadm.Principal, error) {
	var all []kadm.Principal
	for _, text := range list {
		text, err := principalOf(text)
		if err != nil {
			return nil, err
		}
		kind, name, _ := strings.Cut(text, ":")
		all = append(all, kadm.Principal{Type: kind, Name: name})
	}
	return all, nil
}

// brokerDefault is the duration that selects the brokers' configured default. kadm sends it as -1.
const brokerDefault = -time.Millisecond

func orBrokerDefault(d time.Duration) time.Duration {
	if d <= 0 {
		return brokerDefault
	}
	return d
}

// CreateTokenOptions describes the token to create.
type CreateTokenOptions struct {
	Owner       string        // User:NAME, or NAME; empty: the authenticated principal
	Renewers    []string      // other principals that may renew it
	MaxLifetime time.Duration // 0: delegation.token.max.lifetime.ms of the brokers
}

// CreateToken creates a delegation token and returns it with its HMAC (CreateDelegationToken, key 38). That needs authentication by other
// means than a token, or TLS with a client certificate.
func CreateToken(ctx context.Context, t Target, o CreateTokenOptions) (DelegationTokens, error) {
	req := kadm.CreateDelegationToken{MaxLifetime: orBrokerDefault(o.MaxLifetime)}
	var err error
	if req.Renewers, err = principalsOf(o.Renewers); err != nil {
		return nil, err
	}
	if o.Owner != "" {
		owner, err := principalsOf([]string{o.Owner})
		if err != nil {
			return nil, err
		}
		req.Owner = &owner[0]
	}
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	created, err := admin.CreateDelegationToken(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("create token: %w", err)
	}
	return DelegationTokens{tokenOf(created, true)}, nil
}

// ListTokensOptions selects tokens.
type ListTokensOptions struct {
	Owners []string // only tokens that these own or may renew: User:NAME, or NAME; empty: all
	Secret bool     // with their HMACs
}

// ListTokens returns the delegation tokens that the user owns, may renew or may describe (DescribeDelegationToken, key 41).
func ListTokens(ctx context.Context, t Target, o ListTokensOptions) (DelegationTokens, error) {
	owners, err := principalsOf(o.Owners)
	if err != nil {
		return nil, err
	}
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	found, err := admin.DescribeDelegationTokens(ctx, owners...)
	if err != nil {
		return nil, fmt.Errorf("list tokens: %w", err)
	}
	list := DelegationTokens{}
	for _, d := range found {
		list = append(list, tokenOf(d, o.Secret))
	}
	slices.SortFunc(list, func(a, b DelegationToken) int { return a.Expires.Compare(b.Expires) })
	return list, nil
}

// RenewToken sets a token to expire after period, or after delegation.token.expiry.time.ms if period is 0, but not beyond its maximum
// lifetime (RenewDelegationToken, key 39).
func RenewToken(ctx context.Context, t Target, id string, period time.Duration) (DelegationTokens, error) {
	return changeToken(ctx, t, id, func(ctx context.Context, admin *kadm.Client, hmac []byte) (time.Time, error) {
		return admin.RenewDelegationToken(ctx, hmac, orBrokerDefault(period))
	})
}

// ExpireToken expires a token after period, or immediately if it is 0 (ExpireDelegationToken, key 40).
func ExpireToken(ctx context.Context, t Target, id string, period time.Duration) (DelegationTokens, error) {
	return changeToken(ctx, t, id, func(ctx context.Context, admin *kadm.Client, hmac []byte) (time.Time, error) {
		return admin.ExpireDelegationToken(ctx, hmac, orBrokerDefault(period))
	})
}

// changeToken looks up the HMAC, which Kafka requires in place of the id. A principal that may change a token may also describe it, so the
// secret never has to appear on a command line.
func changeToken(ctx context.Context, t Target, id string, change func(context.Context, *kadm.Client, []byte) (time.Time, error)) (DelegationTokens, error) {
	admin, done, err := t.admin(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	found, err := admin.DescribeDelegationTokens(ctx)
	if err != nil {
		return nil, fmt.Errorf("find token %s: %w", id, err)
	}
	i := slices.IndexFunc(found, func(d kadm.DelegationToken) bool { return d.TokenID == id })
	if i < 0 {
		return nil, fmt.Errorf("token %s not found or not authorized", id)
	}
	expires, err := change(ctx, admin, found[i].HMAC)
	if err != nil {
		return nil, fmt.Errorf("change token %s: %w", id, err)
	}
	changed := tokenOf(found[i], false)
	changed.Expires = expires
	return DelegationTokens{changed}, nil
}
