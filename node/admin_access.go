package node

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller/quorum"
	adminauth "github.com/streambus/streambus/node/internal/auth/admin"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
)

// httpAccess is the policy of the HTTP listeners: when they require authentication, and who may use the endpoints that are not Kafka requests.
type httpAccess struct {
	config     *config.Config
	settings   *settings
	quorum     *quorum.Quorum
	listeners  map[string]*broker.ListenerOptions // of Kafka
	ownUsers   bool                               // an HTTP listener has SASL mechanisms of its own, or single sign-on
	consoleURL *url.URL                           // of single sign-on, or nil
	audit      *audit.Log
}

// required tells whether somebody has to log in: where one of Kafka's own listeners wants to know its clients, or there are rules. It is also
// so if the admin listener can be reached from other machines, and Kafka's can't.
func (a *httpAccess) required() bool {
	if a.ownUsers || a.config.String("authorizer.class.name") != "" {
		return true
	}
	for _, o := range a.listeners {
		if len(o.Login) > 0 || o.TLS != nil && o.TLS.Server().ClientAuth == tls.RequireAndVerifyClientCert {
			return true
		}
	}
	for b := range a.quorum.Image().Brokers() { // a node without a broker has no listeners of its own to look at
		for _, l := range b.Listeners {
			if strings.HasPrefix(l.Protocol, "SASL_") || !a.settings.broker && l.Protocol != "PLAINTEXT" {
				return true
			}
		}
	}
	return a.moreOpenThanClients()
}

// moreOpenThanClients tells whether other machines reach the admin listener and no listener for clients.
func (a *httpAccess) moreOpenThanClients() bool {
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
	return admin.ErrRefused(user.Principal.String() + " needs " + operation.String() + " permission on the cluster")
}

// allows checks the ACLs of the cluster resource. A controller without an authorizer can't tell whether the brokers have one, so it allows only
// superusers.
func (a *httpAccess) allows(who security.Client, operation kmsg.ACLOperation) bool {
	if !a.settings.broker && a.config.String("authorizer.class.name") == "" {
		superUsers, _ := security.ParseSuperUsers(a.config.String("super.users")) // config has checked it
		authorizer := security.Authorizer{SuperUsers: superUsers}
		return authorizer.SubjectWithGroups(&security.Rules{}, who.Principal, who.Groups).SuperUser()
	}
	return broker.Rights(a.config, a.quorum, who)(operation, kmsg.ACLResourceTypeCluster, security.TheCluster)
}

// healthRights is rpc.Options.HealthRights. Without DESCRIBE on the cluster it denies everything.
func (a *httpAccess) healthRights(who security.Client) rpc.Rights {
	hasACLs := a.quorum.Image().Rules().Len() > 0
	if (hasACLs || a.required()) && !a.allows(who, kmsg.ACLOperationDescribe) {
		return func(kmsg.ACLOperation, kmsg.ACLResourceType, string) bool { return false }
	}
	return broker.Rights(a.config, a.quorum, who)
}

// knownHost is admin.Options.KnownHost.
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
