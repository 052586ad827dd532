package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	goldap "github.com/go-ldap/ldap/v3"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
)

// Steps at which a connection to a server can fail.
var (
	ErrTLS         = errors.New("TLS handshake failed")
	ErrServiceBind = errors.New("bind as sasl.ldap.bind.dn failed")
)

// Servers are the replicas of one directory.
type Servers struct {
	URLs         []*url.URL     // from ParseURL
	Roots        *x509.CertPool // nil: the system's
	Timeout      time.Duration  // for each server
	BindDN       string         // empty: searches are anonymous
	BindPassword config.Secret
	Users        Search
	Groups       Search // skipped if it has no base
	GroupLookup  GroupLookup
}

// Search finds entries in a subtree. {user} and {dn} in the filter stand for the user.
type Search struct{ Base, Filter, NameAttribute string }

// ParseURL reads a server's URL, and adds the default port.
func ParseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	ports := map[string]string{"ldap": "389", "ldaps": "636"}
	if err != nil || ports[u.Scheme] == "" || u.Hostname() == "" || u.User != nil || len(u.Path) > 1 || u.RawQuery != "" {
		return nil, errors.New("expected ldaps://HOST[:PORT], or ldap://HOST[:PORT] for StartTLS")
	}
	u.Host = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme]))
	return u, nil
}

// CheckFilter rejects a malformed filter, and one with none of the placeholders, which would match the same entries for every user.
func (s Search) CheckFilter(placeholders ...string) error {
	if _, err := goldap.CompileFilter(s.filter("user", "dn")); err != nil {
		return err
	}
	for _, p := range placeholders {
		if strings.Contains(s.Filter, p) {
			return nil
		}
	}
	return errors.New("the filter must contain " + strings.Join(placeholders, " or "))
}

func (s Search) filter(user, dn string) string {
	return strings.NewReplacer("{user}", goldap.EscapeFilter(user), "{dn}", goldap.EscapeFilter(dn)).Replace(s.Filter)
}

// run returns the entries that match a filter. It never returns a partial result: if more entries match than limit or the server's limit
// allows, it rejects the user.
func (s Search) run(c *goldap.Conn, filter string, limit int, attributes ...string) ([]*goldap.Entry, error) {
	result, err := c.Search(&goldap.SearchRequest{
		BaseDN: s.Base, Scope: goldap.ScopeWholeSubtree, Filter: filter, Attributes: append([]string{s.NameAttribute}, attributes...),
		SizeLimit: limit, EnforceSizeLimit: true,
	})
	if errors.Is(err, goldap.ErrSizeLimitExceeded) || goldap.IsErrorWithCode(err, goldap.LDAPResultSizeLimitExceeded) {
		return nil, rejected("", "too many entries match the user below "+s.Base)
	}
	if err != nil {
		return nil, fmt.Errorf("search below %s: %w", s.Base, err)
	}
	return result.Entries, nil
}

// read returns the entry dn with one attribute, or nil if the server does not show it.
func read(c *goldap.Conn, dn, attribute string) (*goldap.Entry, error) {
	result, err := c.Search(&goldap.SearchRequest{BaseDN: dn, Scope: goldap.ScopeBaseObject, Filter: "(objectClass=*)", Attributes: []string{attribute}})
	if err != nil || len(result.Entries) == 0 {
		return nil, err
	}
	return result.Entries[0], nil
}

// isOverdue reports whether a query has taken longer than a login can: Timeout in the queue, and again at each server.
func (s *Servers) isOverdue(elapsed time.Duration) bool {
	return elapsed/time.Duration(len(s.URLs)+1) > s.Timeout
}

// connect calls work with a new connection on which the service account has bound. All of that must end within Timeout.
func (s *Servers) connect(ctx context.Context, e env.Env, server *url.URL, work func(*goldap.Conn) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	socket, err := e.Net.Dial("tcp", server.Host, s.Timeout)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	err = s.exchange(socket, server, work)
	if err != nil && ctx.Err() != nil && !errors.Is(err, ErrRejected) {
		return fmt.Errorf("no response within sasl.ldap.timeout.ms (%v): %w", s.Timeout, ctx.Err())
	}
	return err
}

func (s *Servers) exchange(socket net.Conn, server *url.URL, work func(*goldap.Conn) error) error {
	trust := &tls.Config{ServerName: server.Hostname(), RootCAs: s.Roots}
	startTLS := server.Scheme == "ldap"
	if !startTLS {
		encrypted := tls.Client(socket, trust)
		if err := encrypted.Handshake(); err != nil {
			return fmt.Errorf("%w: %w", ErrTLS, err)
		}
		socket = encrypted
	}
	c := goldap.NewConn(socket, !startTLS)
	c.SetTimeout(s.Timeout)
	c.Start()
	defer c.Close()
	if startTLS {
		if err := c.StartTLS(trust); err != nil {
			return fmt.Errorf("%w: StartTLS: %w", ErrTLS, err)
		}
	}
	if err := s.bindForSearch(c); err != nil {
		return err
	}
	return work(c)
}

// authenticate verifies a password at one server. ErrRejected is final. After any other error, another server may be tried.
func (s *Servers) authenticate(c *goldap.Conn, user string, password config.Secret) (identity, error) {
	entry, name, err := s.findUser(c, user)
	if err != nil {
		return identity{}, err
	}
	switch err := c.Bind(entry.DN, password.Reveal()); {
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultInvalidCredentials, goldap.LDAPResultInappropriateAuthentication,
		goldap.LDAPResultUnwillingToPerform, goldap.LDAPResultConstraintViolation, goldap.LDAPResultInsufficientAccessRights):
		return identity{}, rejected(name, "wrong password, or the account is locked")
	case err != nil:
		return identity{}, fmt.Errorf("bind as the user: %w", err)
	}
	groups, err := s.findGroups(c, name, entry)
	return identity{name, groups}, err
}

func (s *Servers) bindForSearch(c *goldap.Conn) error {
	_, err := c.SimpleBind(&goldap.SimpleBindRequest{Username: s.BindDN, Password: s.BindPassword.Reveal(), AllowEmptyPassword: s.BindDN == ""})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrServiceBind, err)
	}
	return nil
}

// probeName is a user name that is not expected to exist.
const probeName = "streambus-health-probe"

// probe checks that the service account can search for users and groups. It avoids the group filter, which may be expensive.
func (s *Servers) probe(c *goldap.Conn) error {
	_, err := s.Users.run(c, s.Users.filter(probeName, ""), 2)
	if err == nil && s.Groups.Base != "" {
		_, err = s.Groups.run(c, "("+s.Groups.NameAttribute+"="+probeName+")", 2)
	}
	return err
}
