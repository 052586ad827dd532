package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/config"
	adminauth "github.com/streambus/streambus/node/internal/auth/admin"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// httpAccess is the access policy of the HTTP listeners. It decides when they require authentication, and who may use
// the endpoints that do not map to Kafka requests.
type httpAccess struct {
	config     *config.Config
	settings   *settings
	quorum     *quorum.Quorum
	listeners  map[string]*broker.ListenerOptions // the Kafka listeners, by name
	ownUsers   bool                               // an HTTP listener has its own SASL mechanisms or single sign-on
	consoleURL *url.URL                           // the console's origin for single sign-on, or nil
	audit      *audit.Log
	rights     func(security.Client) rights
}

// requiresAuthentication reports whether HTTP requests need a credential. They do if an HTTP listener has its own
// users, an authorizer is configured, or a Kafka listener authenticates its clients. They also do if an HTTP listener
// is reachable from other machines and no Kafka listener is.
func (a *httpAccess) requiresAuthentication() bool {
	if a.ownUsers || a.config.String("authorizer.class.name") != "" {
		return true
	}
	for _, o := range a.listeners {
		if len(o.Login) > 0 || o.TLS != nil && o.TLS.Server().ClientAuth == tls.RequireAndVerifyClientCert {
			return true
		}
	}
	for b := range a.quorum.Image().Brokers() { // a dedicated controller has no Kafka listeners, so it checks the brokers'
		for _, l := range b.Listeners {
			if strings.HasPrefix(l.Protocol, "SASL_") || !a.settings.broker && l.Protocol != "PLAINTEXT" {
				return true
			}
		}
	}
	return a.moreExposedThanKafka()
}

// moreExposedThanKafka reports whether an HTTP listener is reachable from other machines while all Kafka listeners are
// on loopback.
func (a *httpAccess) moreExposedThanKafka() bool {
	local := true
	for _, address := range []string{a.settings.admin, a.settings.restProxy, a.settings.schemaRegistry} {
		host, _, _ := net.SplitHostPort(address)
		local = local && (address == "" || config.Listener{Host: host}.Loopback())
	}
	return !local && len(a.settings.listeners) > 0 && !slices.ContainsFunc(a.settings.listeners, func(l config.Listener) bool { return !l.Loopback() })
}

// authorize requires an authenticated user who may perform an operation on the cluster.
func (a *httpAccess) authorize(auth *adminauth.Authenticator, r *http.Request, operation kmsg.ACLOperation) error {
	user, err := auth.Authenticate(r)
	if err != nil || a.allows(user.Client, operation) {
		return err
	}
	a.audit.Note(audit.Event{
		Event: audit.Denied, Principal: user.Principal.String(), Host: user.Address.String(), Listener: broker.AdminListener, API: r.URL.Path,
		Operation: operation.String(), Resource: kmsg.ACLResourceTypeCluster.String(), Groups: user.Groups.String(),
	})
	if a.allowsOnlySuperUsers() {
		return admin.ErrRefused(user.Principal.String() + " must be in super.users, because this dedicated controller has no authorizer")
	}
	return admin.ErrRefused(user.Principal.String() + " needs " + operation.String() + " permission on the cluster")
}

// allowsOnlySuperUsers is true on a dedicated controller without an authorizer, which does not know whether the brokers have one.
func (a *httpAccess) allowsOnlySuperUsers() bool {
	return !a.settings.broker && a.config.String("authorizer.class.name") == ""
}

// allows checks the ACLs of the cluster resource.
func (a *httpAccess) allows(client security.Client, operation kmsg.ACLOperation) bool {
	if a.allowsOnlySuperUsers() {
		superUsers, _ := security.ParseSuperUsers(a.config.String("super.users")) // validated by package config
		authorizer := security.Authorizer{SuperUsers: superUsers}
		return authorizer.SubjectWithGroups(&security.Rules{}, client.Principal, client.Groups).SuperUser()
	}
	return a.rights(client)(operation, kmsg.ACLResourceTypeCluster, security.TheCluster)
}

// healthRights implements rpc.Options.HealthRights. It denies everything to a client without DESCRIBE on the cluster.
func (a *httpAccess) healthRights(client security.Client) rpc.Rights {
	hasACLs := a.quorum.Image().Rules().Len() > 0
	if (hasACLs || a.requiresAuthentication()) && !a.allows(client, kmsg.ACLOperationDescribe) {
		return func(kmsg.ACLOperation, kmsg.ACLResourceType, string) bool { return false }
	}
	return broker.Rights(a.config, a.quorum, client)
}

// browserURL returns the console's URL, given the address that the admin listener is bound to. It prefers a host name that the listener accepts,
// because a certificate rarely has the IP address.
func (a *httpAccess) browserURL(bound string, https bool) string {
	if a.consoleURL != nil {
		return a.consoleURL.String()
	}
	host, port, _ := net.SplitHostPort(bound)
	name, _, _ := net.SplitHostPort(a.settings.admin)
	if net.ParseIP(host).IsUnspecified() {
		host = "localhost"
	} else if name == "localhost" || name != host && a.knownHost(name) {
		host = name
	}
	u := url.URL{Scheme: "http", Host: net.JoinHostPort(host, port)}
	if https {
		u.Scheme = "https"
	}
	return u.String()
}

// knownHost implements admin.Options.KnownHost. It reports whether a Host header names the console, an entry of
// admin.hosts or a broker.
func (a *httpAccess) knownHost(name string) bool {
	if a.consoleURL != nil && strings.EqualFold(a.consoleURL.Hostname(), name) {
		return true
	}
	for _, known := range a.config.List("admin.hosts") {
		if known == "*" || strings.EqualFold(known, name) {
			return true
		}
	}
	for b := range a.quorum.Image().Brokers() {
		for _, l := range b.Listeners {
			if strings.EqualFold(l.Host, name) {
				return true
			}
		}
	}
	return false
}

// metricsRequireAuthentication reports whether /metrics needs a credential. Unless a property says otherwise, it follows the API.
func (a *httpAccess) metricsRequireAuthentication() bool {
	if chosen := a.config.String("admin.metrics.authentication"); chosen != "" {
		return chosen == "required"
	}
	return a.requiresAuthentication()
}

const scrapeRemedy = "/metrics names topics and groups, so it needs a user with DESCRIBE on the cluster, or admin.metrics.authentication=none"

// scrapeAuthorizer returns admin.Options.MayScrape. In Kafka too, DESCRIBE on the cluster shows the names of all topics (DescribeLogDirs)
// and groups (ListGroups). The first rejection is logged, because Prometheus shows only the status of a response.
func (a *httpAccess) scrapeAuthorizer(auth *adminauth.Authenticator, logger *slog.Logger) func(*http.Request) error {
	var warning sync.Once
	return func(r *http.Request) error {
		err := a.authorize(auth, r, kmsg.ACLOperationDescribe)
		if err == nil || errors.Is(err, security.ErrProviderUnavailable) {
			return err
		}
		warning.Do(func() {
			logger.Warn("metrics scrape rejected", "client", r.RemoteAddr, "reason", err, "remedy", scrapeRemedy)
		})
		return fmt.Errorf("%w\n%s", err, scrapeRemedy)
	}
}
