package doctor

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// DefaultTimeout is how long each step may take.
const DefaultTimeout = 5 * time.Second

// Options has the addresses to examine. Functions that are nil are those of the system.
type Options struct {
	Bootstrap []string        // as operations.Target's
	TLS       operations.TLS  // the client's TLS settings
	SASL      operations.SASL // the client's SASL settings
	Timeout   time.Duration   // per DNS lookup, connection attempt and request; DefaultTimeout if 0
	Resolve   func(ctx context.Context, host string) ([]netip.Addr, error)
	Dial      func(ctx context.Context, network, address string) (net.Conn, error)
	Now       func() time.Time

	// TLSForHost replaces TLS if it is not nil. The doctor uses its certificates and protocol settings, and always verifies host names.
	TLSForHost operations.TLSForHost
}

func (o Options) prober() (*prober, error) {
	p := &prober{timeout: o.Timeout, resolve: o.Resolve, dial: o.Dial, now: o.Now}
	if p.timeout <= 0 {
		p.timeout = DefaultTimeout
	}
	if p.resolve == nil {
		p.resolve = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	if p.dial == nil {
		p.dial = (&net.Dialer{}).DialContext
	}
	if p.now == nil {
		p.now = time.Now
	}
	if err := p.configure(operations.Target{TLS: o.TLS, TLSForHost: o.TLSForHost, SASL: o.SASL}); err != nil {
		return nil, err
	}
	if o.TLSForHost != nil {
		p.tls = o.TLSForHost("").Clone()
		p.tls.VerifyConnection = nil // session.certificate verifies, and reports each failure as a finding
		p.client.TLS = true
		p.client.Certificate = len(p.tls.Certificates) > 0
	}
	return p, nil
}

// Run examines the cluster and returns a report. Problems of the cluster are in the report. The error is a usage error, that of a file with
// certificates or a password, or that of the context.
func Run(ctx context.Context, o Options) (*Report, error) {
	addresses, err := operations.Target{Bootstrap: o.Bootstrap, TLS: o.TLS, TLSForHost: o.TLSForHost, SASL: o.SASL}.Addresses()
	if err != nil {
		return nil, err
	}
	p, err := o.prober()
	if err != nil {
		return nil, err
	}
	bootstraps := make([]*Endpoint, len(addresses))
	each(len(addresses), func(i int) {
		host, port := split(addresses[i])
		bootstraps[i] = p.endpoint(ctx, host, port, nil)
	})
	brokers := listAdvertised(bootstraps)
	p.probeAdvertised(ctx, brokers)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return judge(bootstraps, brokers, p.now()), nil
}

// split never fails. An invalid port becomes 0, which leads to a finding.
func split(address string) (string, int) {
	host, text, _ := net.SplitHostPort(address)
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return host, 0
	}
	return host, int(port)
}

// listAdvertised lists the broker addresses that the bootstrap servers returned. A duplicate is listed only for the first of them, unless
// they differ in being local or in using TLS: findings depend on how the advertised address differs from the bootstrap address.
func listAdvertised(bootstraps []*Endpoint) []*advertised {
	type key struct {
		id        int32
		at        string
		here, tls bool
	}
	known := map[key]bool{}
	var list []*advertised
	for _, e := range bootstraps {
		if e.Answer == nil || e.Answer.View == nil {
			continue
		}
		v := e.Answer.View
		for _, m := range v.Brokers {
			k := key{m.ID, m.String() + " " + v.ClusterID, isLocal(e), e.Answer.TLS != nil}
			if known[k] {
				continue
			}
			known[k] = true
			list = append(list, &advertised{start: e, cluster: v.ClusterID, singleBroker: len(v.Brokers) == 1, member: m})
		}
	}
	return list
}

// probeAdvertised examines the advertised addresses.
func (p *prober) probeAdvertised(ctx context.Context, brokers []*advertised) {
	each(len(brokers), func(i int) {
		a := brokers[i]
		if a.member.Fenced {
			return
		}
		want := &expected{cluster: a.cluster, node: a.member.ID, led: a.start.Answer.View.Led[a.member.ID]}
		a.seen = p.endpoint(ctx, a.member.Host, int(a.member.Port), want)
	})
}

// judge makes the report. It uses only the observations.
func judge(bootstraps []*Endpoint, brokers []*advertised, now time.Time) *Report {
	r := &Report{Brokers: []Reached{}, Findings: []Finding{}}
	for _, e := range bootstraps {
		r.add(bootstrapFindings(e, now)...)
		if e.Answer == nil || e.Answer.View == nil {
			continue
		}
		v := e.Answer.View
		if r.ClusterID == "" {
			r.ClusterID = v.ClusterID
		}
		if r.Controller == nil && v.Controller >= 0 {
			r.Controller = &v.Controller
		}
		for _, f := range append(viewFindings(v), serviceFindings(e.Answer)...) {
			f.Subject = "bootstrap " + e.String()
			r.add(f)
		}
	}
	r.add(clusterFindings(bootstraps)...)
	r.add(healthFindings(bootstraps)...)
	for _, a := range brokers {
		r.add(advertisedFindings(a, now)...)
		r.add(importedFindings(a)...)
		r.Brokers = append(r.Brokers, a.reached())
	}
	r.add(sharedFindings(brokers)...)
	return r
}

func (a *advertised) reached() Reached {
	b := Reached{Bootstrap: a.start.String(), Broker: a.member.ID, Advertised: a.member.String(), Rack: a.member.Rack,
		Addresses: []string{}, Answers: a.statusText()}
	if a.seen != nil {
		for _, addr := range a.seen.Lookup.Addrs {
			b.Addresses = append(b.Addresses, addr.String())
		}
	}
	return b
}
