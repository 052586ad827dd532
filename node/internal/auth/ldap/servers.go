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

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/security"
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

// run executes the search. It never returns a partial result: if more entries match than limit or the server's limit
// allows, it rejects the user.
func (s Search) run(c *goldap.Conn, user, dn string, limit int) ([]*goldap.Entry, error) {
	result, err := c.Search(&goldap.SearchRequest{
		BaseDN: s.Base, Scope: goldap.ScopeWholeSubtree, Filter: s.filter(user, dn), Attributes: []string{s.NameAttribute},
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

// authenticate verifies a password at one server. ErrRejected is final. After any other error, another server may be
// tried.
func (s *Servers) authenticate(ctx context.Context, e env.Env, server *url.URL, user string, password config.Secret) (identity, error) {
	if err := ctx.Err(); err != nil {
		return identity{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	socket, err := e.Net.Dial("tcp", server.Host, s.Timeout)
	if err != nil {
		return identity{}, err
	}
	context.AfterFunc(ctx, func() { socket.Close() })
	id, err := s.exchange(socket, server, user, password)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("no response within %v", s.Timeout)
	}
	return id, err
}

func (s *Servers) exchange(socket net.Conn, server *url.URL, user string, password config.Secret) (identity, error) {
	trust := &tls.Config{ServerName: server.Hostname(), RootCAs: s.Roots}
	startTLS := server.Scheme == "ldap"
	if !startTLS {
		encrypted := tls.Client(socket, trust)
		if err := encrypted.Handshake(); err != nil {
			return identity{}, err
		}
		socket = encrypted
	}
	c := goldap.NewConn(socket, !startTLS)
	c.SetTimeout(s.Timeout)
	c.Start()
	defer c.Close()
	if startTLS {
		if err := c.StartTLS(trust); err != nil {
			return identity{}, fmt.Errorf("StartTLS: %w", err)
		}
	}
	dn, name, err := s.findUser(c, user)
	if err != nil {
		return identity{}, err
	}
	switch err := c.Bind(dn, password.Reveal()); {
	case goldap.IsErrorAnyOf(err, goldap.LDAPResultInvalidCredentials, goldap.LDAPResultInappropriateAuthentication,
		goldap.LDAPResultUnwillingToPerform, goldap.LDAPResultConstraintViolation, goldap.LDAPResultInsufficientAccessRights):
		return identity{}, rejected(name, "wrong password, or the account is locked")
	case err != nil:
		return identity{}, fmt.Errorf("bind as the user: %w", err)
	}
	groups, err := s.findGroups(c, name, dn)
	return identity{name, groups}, err
}

func (s *Servers) bindForSearch(c *goldap.Conn) error {
	_, err := c.SimpleBind(&goldap.SimpleBindRequest{Username: s.BindDN, Password: s.BindPassword.Reveal(), AllowEmptyPassword: s.BindDN == ""})
	if err != nil {
		return fmt.Errorf("bind as sasl.ldap.bind.dn: %w", err)
	}
	return nil
}

func (s *Servers) findUser(c *goldap.Conn, user string) (dn, name string, err error) {
	if err := s.bindForSearch(c); err != nil {
		return "", "", err
	}
	entries, err := s.Users.run(c, user, "", 2)
	if err != nil {
		return "", "", err
	}
	if len(entries) != 1 || entries[0].DN == "" {
		return "", "", rejected("", fmt.Sprintf("%d entries match the user", len(entries)))
	}
	names := entries[0].GetEqualFoldAttributeValues(s.Users.NameAttribute)
	if len(names) != 1 || names[0] == "" {
		return "", "", rejected(user, "the user's entry must have exactly one "+s.Users.NameAttribute)
	}
	return entries[0].DN, names[0], nil
}

// findGroups returns a user's groups. It searches as the service account, because a user may be unable to see a group
// that a DENY ACL names.
func (s *Servers) findGroups(c *goldap.Conn, user, dn string) (security.Groups, error) {
	if s.Groups.Base == "" {
		return security.NewGroups()
	}
	if err := s.bindForSearch(c); err != nil {
		return security.Groups{}, err
	}
	entries, err := s.Groups.run(c, user, dn, security.MaxGroups+1)
	if err != nil {
		return security.Groups{}, err
	}
	var names []string
	for _, entry := range entries {
		values := entry.GetEqualFoldAttributeValues(s.Groups.NameAttribute)
		if len(values) == 0 {
			return security.Groups{}, rejected(user, "group "+entry.DN+" has no readable "+s.Groups.NameAttribute)
		}
		names = append(names, values...)
	}
	groups, err := security.NewGroups(names...)
	if err != nil {
		return security.Groups{}, rejected(user, err.Error())
	}
	return groups, nil
}
