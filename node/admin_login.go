package node

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/audit"
	"github.com/streambus/streambus/security/certs"
)

// adminLogin finds out who uses the admin listener. Whoever logs in there is a user of Kafka, with the rights that he has there.
type adminLogin struct {
	*Node
	passwords *passwords
}

func newAdminLogin(n *Node) adminLogin { return adminLogin{n, newPasswords(n.o.Env.Clock.Now)} }

// required tells whether somebody has to log in: where one of Kafka's own listeners wants to know its clients, or there are rules. It is also
// so if the admin listener can be reached from other machines, and Kafka's can't.
func (a adminLogin) required() bool {
	if a.o.Config.String("authorizer.class.name") != "" {
		return true
	}
	for _, o := range a.entrances.options {
		if len(o.Login) > 0 || o.TLS != nil && o.TLS.Server().ClientAuth == tls.RequireAndVerifyClientCert {
			return true
		}
	}
	for b := range a.quorum.Image().Brokers() { // a node without a broker has no listeners of its own to look at
		for _, l := range b.Listeners {
			if strings.HasPrefix(l.Protocol, "SASL_") || a.server == nil && l.Protocol != "PLAINTEXT" {
				return true
			}
		}
	}
	return a.moreOpenThanClients()
}

// moreOpenThanClients tells whether other machines reach the admin listener and no listener for clients.
func (a adminLogin) moreOpenThanClients() bool {
	local := true
	for _, address := range []string{a.settings.admin, a.settings.restProxy} {
		host, _, _ := net.SplitHostPort(address)
		local = local && (address == "" || config.Listener{Host: host}.Loopback())
	}
	return !local && len(a.settings.listeners) > 0 && !slices.ContainsFunc(a.settings.listeners, func(l config.Listener) bool { return !l.Loopback() })
}

// user is admin.Options.Login.
func (a adminLogin) user(r *http.Request) (rpc.User, error) {
	address, err := addressOf(r)
	if err != nil {
		return rpc.User{}, err
	}
	_, session := a.session(r)
	anonymous := r.Header.Get("Authorization") == "" && (r.TLS == nil || len(r.TLS.VerifiedChains) == 0) && !session
	if anonymous && !a.required() {
		return rpc.User{Client: security.Client{Principal: security.Anonymous, Address: address}}, nil
	}
	who, err := a.logIn(r, address)
	return rpc.User{Client: security.Client{Principal: who, Address: address}, LoggedIn: true}, err
}

func addressOf(r *http.Request) (netip.Addr, error) {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	address, err := netip.ParseAddr(host)
	return address.Unmap().WithZone(""), err
}

// logIn returns the user of a request, and notes the login or why it has failed.
func (a adminLogin) logIn(r *http.Request, address netip.Addr) (security.Principal, error) {
	given := r.Header.Get("Authorization")
	if r.TLS == nil && !address.IsLoopback() {
		return security.Principal{}, admin.ErrRefused("passwords are taken from other machines over https only: set listener.name.admin.ssl.keystore.location")
	}
	if given != "" {
		if err := a.passwords.mayTry(address); err != nil {
			return security.Principal{}, err
		}
	}
	who, err := a.who(r)
	event := audit.Event{Event: audit.LoggedIn, Host: address.String(), Listener: broker.AdminListener, API: r.URL.Path}
	switch {
	case err == nil:
		if event.Principal = who.String(); a.passwords.isNews(security.Client{Principal: who, Address: address}) {
			a.entrances.audit.Note(event)
		}
	case given != "":
		a.passwords.failed(address)
		a.metrics.AdminRefused("password")
		event.Event, event.Reason = audit.Failed, err.Error()
		a.entrances.audit.Note(event)
	}
	return who, err
}

// mayProfile is admin.Options.MayProfile: profiles show what the process has in its memory, so they need ALTER on the cluster.
func (a adminLogin) mayProfile(r *http.Request) error {
	if !a.required() {
		return nil
	}
	address, err := addressOf(r)
	if err != nil {
		return err
	}
	who, err := a.logIn(r, address)
	if err != nil {
		return err
	}
	if !a.administers(who, address) {
		a.entrances.audit.Note(audit.Event{
			Event: audit.Denied, Principal: who.String(), Host: address.String(), Listener: broker.AdminListener, API: r.URL.Path,
			Operation: kmsg.ACLOperationAlter.String(), Resource: kmsg.ACLResourceTypeCluster.String(),
		})
		return admin.ErrRefused(who.String() + " needs the right to ALTER the cluster")
	}
	return nil
}

// administers tells whether a user may ALTER the cluster. A node without a broker only knows the superusers.
func (a adminLogin) administers(who security.Principal, from netip.Addr) bool {
	if a.server == nil {
		superUsers, _ := security.ParseSuperUsers(a.o.Config.String("super.users")) // config has checked it
		return superUsers[who]
	}
	may := broker.Rights(a.o.Config, a.quorum, security.Client{Principal: who, Address: from})
	return may(kmsg.ACLOperationAlter, kmsg.ACLResourceTypeCluster, security.TheCluster)
}

var errWrongPassword = errors.New("wrong user or password")

// who finds the user of a request: by a password or a token, else by the session or the certificate.
func (a adminLogin) who(r *http.Request) (security.Principal, error) {
	if user, password, ok := r.BasicAuth(); ok {
		if a.passwords.isOf(a.quorum.Image(), user, password) {
			return security.User(user), nil
		}
		return a.logInBy(security.PlainMechanism, "\x00"+user+"\x00"+password)
	}
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		return a.logInBy(security.OAuthMechanism, "n,,\x01auth=Bearer "+token+"\x01\x01")
	}
	if user, ok := a.session(r); ok {
		return security.User(user), nil
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		name, err := security.DistinguishedName(r.TLS.PeerCertificates[0].RawSubject)
		return security.User(name), err
	}
	return security.Principal{}, admin.ErrNoLogin
}

// logInBy tries a SASL mechanism of one message with each listener that has it.
func (a adminLogin) logInBy(mechanism, message string) (security.Principal, error) {
	for _, o := range a.entrances.options {
		for _, m := range o.Login {
			if m.Name != mechanism {
				continue
			}
			if _, login, err := m.Begin().Step(a.o.Env.Clock.Now(), []byte(message)); err == nil && login != nil {
				return login.Principal, nil
			}
		}
	}
	return security.Principal{}, errWrongPassword
}

// knownHost is admin.Options.KnownHost.
func (a adminLogin) knownHost(name string) bool {
	for _, known := range a.o.Config.List("admin.hosts") {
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

// secured returns a listener with TLS, if listener.name.NAME.ssl.* has a key store.
func (a adminLogin) secured(l net.Listener, name string) (net.Listener, error) {
	const property = "ssl.keystore"
	v, prefix := a.o.Config.Listener(name), "listener.name."+name+"."
	if !strings.HasPrefix(v.Name(property+".location"), prefix) && !strings.HasPrefix(v.Name(property+".key"), prefix) {
		return l, nil
	}
	t, err := certs.Open(certs.Options{Listener: name, View: v, Env: a.o.Env, Logger: a.log})
	if err != nil {
		return nil, err
	}
	if a.entrances.tls == nil {
		a.entrances.tls = listenerTLS{}
	}
	a.entrances.tls[name] = t
	return tls.NewListener(l, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c := t.Server().Clone()
		c.NextProtos = []string{"h2", "http/1.1"}
		return c, nil
	}}), nil
}
