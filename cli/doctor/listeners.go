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
	Fenced   bool // no client is sent there, because the controller does not hear the broker
	Gateway  bool // any node may answer there, under the id of all
}

// CheckedListener is what was found at the address of a listener.
type CheckedListener struct {
	Listener
	Addresses []string // what the host resolves to here
	Findings  []Finding
}

// CheckListeners examines the addresses that brokers advertise, for somebody inside the cluster who knows them. It stands for no client in
// particular: TLS, certificates of clients and logins are as the listeners want them. The error is that of the context.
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
	if f, bad := a.misleading(); bad {
		return CheckedListener{Listener: l, Findings: []Finding{f}}
	}
	// A broker's log and its audit log note who uses plaintext to TLS, or goes on without a login. Neither is needed here.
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

// findingsOf judges what was seen at the address of a listener.
func (a *advertised) findingsOf(l Listener, now time.Time) []Finding {
	e := a.seen
	list := append([]Finding{lookupFinding(e)}, dialFindings(e)...)
	answer := e.Answer
	if answer == nil {
		return list
	}
	if l.encrypted() && answer.TLS != nil && answer.TLS.Err != "" && answer.TLS.Asked {
		list = append(list, Finding{Severity: OK, What: "the listener uses TLS and requires a client certificate"})
		if !answer.TLS.NotAfter.IsZero() { // TLS 1.3 has shown its own before that
			list = append(list, certificateFindings(answer.ofPrivateAuthority(), now)...)
		}
		return list
	}
	if answer.Kind != Broker {
		return append(list, answerFindings(e, now)...)
	}
	if l.encrypted() != (answer.TLS != nil) {
		speaks := "plaintext"
		if answer.TLS != nil {
			speaks = "TLS"
		}
		return append(list, Finding{Severity: Problem, What: fmt.Sprintf("the listener is registered as %s, but the server uses %s", l.Protocol, speaks),
			Why: "clients that are configured for this listener can't talk to it", Do: a.advise()})
	}
	if answer.TLS != nil {
		list = append(list, certificateFindings(answer.ofPrivateAuthority(), now)...)
	}
	if answer.Identity.Checked {
		list = append(list, a.identity(now)...)
	}
	return list
}

// ofPrivateAuthority returns the answer as a client sees it that has been given the authority's certificate.
func (a *Answer) ofPrivateAuthority() *Answer {
	trusting, certificate := *a, *a.TLS
	if slices.Contains([]Trust{UnknownAuthority, SelfSigned}, certificate.Trust) {
		certificate.Trust = Trusted
	}
	trusting.TLS = &certificate
	return &trusting
}
