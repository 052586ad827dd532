package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/kafkaproto"
)

// Listener is an address that a broker advertises, as the cluster's metadata has it.
type Listener struct {
	Broker   int32
	Name     string
	Protocol string // PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL
	Host     string
	Port     int32
	Fenced   bool // omitted from Metadata responses, because the controller gets no heartbeats from the broker
	Gateway  bool // any node may serve this address, under the shared gateway ID
}

// CheckedListener is the result of probing a listener's address.
type CheckedListener struct {
	Listener
	Addresses []string // local DNS result for the host
	Findings  []Finding
}

// CheckListeners probes advertised addresses for a caller inside the cluster that already knows them. It models no particular client, so a
// listener that requires TLS, a client certificate or SASL is not a problem. The error is that of the context.
func CheckListeners(ctx context.Context, o Options, cluster string, list []Listener) ([]CheckedListener, error) {
	p, err := o.prober()
	if err != nil {
		return nil, err
	}
	checked := make([]CheckedListener, len(list))
	each(len(list), func(i int) { checked[i] = p.listener(ctx, cluster, list[i]) })
	return checked, ctx.Err()
}

func (p *prober) listener(ctx context.Context, cluster string, l Listener) CheckedListener {
	id := l.Broker
	if l.Gateway {
		id = kafkaproto.GatewayID
	}
	a := &advertised{start: &Endpoint{}, cluster: cluster, name: l.Name, member: Member{ID: id, Host: l.Host, Port: l.Port, Fenced: l.Fenced}}
	if l.Fenced {
		return CheckedListener{Listener: l, Findings: []Finding{fencedFinding()}}
	}
	if f, bad := a.invalidAddress(); bad {
		return CheckedListener{Listener: l, Findings: []Finding{f}}
	}
	// A broker logs and audits plaintext connections to a TLS listener, and unauthenticated requests. This probe avoids both.
	probe := *p
	probe.client.TLS = l.encrypted()
	a.seen = probe.endpoint(ctx, l.Host, int(l.Port), &expected{cluster: cluster, node: id, known: true})
	a.start = a.seen
	checked := CheckedListener{Listener: l, Findings: a.findingsOf(l, p.now())}
	for _, addr := range a.seen.Lookup.Addrs {
		checked.Addresses = append(checked.Addresses, addr.String())
	}
	return checked
}

func (l Listener) encrypted() bool { return strings.HasSuffix(l.Protocol, "SSL") }

// findingsOf evaluates the probe of a listener's address.
func (a *advertised) findingsOf(l Listener, now time.Time) []Finding {
	e := a.seen
	list := append([]Finding{lookupFinding(e)}, dialFindings(e)...)
	result := e.Answer
	if result == nil {
		return list
	}
	if l.encrypted() && result.TLS != nil && result.TLS.Err != "" && result.TLS.Asked {
		list = append(list, Finding{Severity: OK, What: "the listener uses TLS and requires a client certificate"})
		if !result.TLS.NotAfter.IsZero() { // with TLS 1.3, the server certificate arrives before the failure
			list = append(list, certificateFindings(result.withTrustedCA(), now)...)
		}
		return list
	}
	if result.Kind != Broker {
		return append(list, serverFindings(e, now)...)
	}
	if l.encrypted() != (result.TLS != nil) {
		speaks := "plaintext"
		if result.TLS != nil {
			speaks = "TLS"
		}
		return append(list, Finding{Severity: Problem, What: fmt.Sprintf("the listener is registered as %s, but the server uses %s", l.Protocol, speaks),
			Why: "clients that are configured for this listener can't talk to it", Do: a.advise()})
	}
	if result.TLS != nil {
		list = append(list, certificateFindings(result.withTrustedCA(), now)...)
	}
	if result.Identity.Checked {
		list = append(list, a.identity(now)...)
	}
	return list
}

// withTrustedCA returns a copy of a as seen by a client whose truststore contains the issuing CA.
func (a *Answer) withTrustedCA() *Answer {
	trusting, certificate := *a, *a.TLS
	if slices.Contains([]Trust{UnknownAuthority, SelfSigned}, certificate.Trust) {
		certificate.Trust = Trusted
	}
	trusting.TLS = &certificate
	return &trusting
}
