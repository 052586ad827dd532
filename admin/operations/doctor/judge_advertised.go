package doctor

import (
	"fmt"
	"net/netip"
	"strings"
	"time"
)

// advertised is the address of a broker as a bootstrap address returned it, with the observations there.
type advertised struct {
	start        *Endpoint
	cluster      string
	singleBroker bool // the cluster has one broker
	member       Member
	name         string    // of its listener; empty: not known
	seen         *Endpoint // nil: not probed
}

func (a *advertised) subject() string {
	return fmt.Sprintf("broker %d, advertised as %s (bootstrap %s)", a.member.ID, a.member, a.start)
}

// maxClockSkew is how far the timestamp of a record may be in the future. Beyond it, a clock is probably wrong.
const maxClockSkew = time.Minute

// advertisedFindings evaluates the probe of an advertised address.
func advertisedFindings(a *advertised, now time.Time) []Finding {
	list := a.findings(now)
	for i := range list {
		list[i].Subject = a.subject()
	}
	return list
}

func (a *advertised) findings(now time.Time) []Finding {
	if a.member.Fenced {
		return []Finding{fencedFinding()}
	}
	if f, bad := a.invalidAddress(); bad {
		return []Finding{f}
	}
	if f := a.unreachableFinding(); f != nil {
		return []Finding{*f}
	}
	e := a.seen
	list := []Finding{{Severity: OK, What: fmt.Sprintf("advertised %s, resolved to %s", a.member, resolved(e))}}
	for _, f := range dialFindings(e) {
		if f.Severity != OK {
			list = append(list, f)
		}
	}
	if f, bad := a.unusableServerFindings(now); bad {
		return append(list, f...)
	}
	list = append(list, a.securityFindings(now)...)
	return append(list, a.identity(now)...)
}

func fencedFinding() Finding {
	return Finding{Severity: Warning, What: "this broker is registered but fenced", Why: "it is left out of Metadata responses and leads no partitions",
		Do: "start the broker; if it is running, check its log for failed heartbeats"}
}

// securityFindings compares the protocol of the advertised address with that of the bootstrap address. A client uses the same protocol for
// both, and compares the certificate with the advertised name.
func (a *advertised) securityFindings(now time.Time) []Finding {
	start, seen := a.start.Answer.TLS, a.seen.Answer.TLS
	if (start == nil) != (seen == nil) {
		one, other := "plaintext", "TLS"
		if seen == nil {
			one, other = other, one
		}
		return []Finding{{Severity: Problem, What: fmt.Sprintf("the bootstrap address uses %s, the advertised one %s", one, other),
			Why: "a client uses one security protocol for both, so one connection fails",
			Do:  "advertise each listener's own port: " + a.advise()}}
	}
	if seen == nil || a.seen.Host == a.start.Host && a.seen.Port == a.start.Port {
		return nil // the certificate was already checked at the bootstrap address
	}
	var list []Finding
	for _, f := range certificateFindings(a.seen.Answer, now) {
		if f.Severity == Problem {
			list = append(list, f)
		}
	}
	return list
}

// invalidAddress finds addresses that are wrong in any case, even if they work from this machine.
func (a *advertised) invalidAddress() (Finding, bool) {
	f := Finding{Severity: Problem, Do: a.advise()}
	ip, err := netip.ParseAddr(a.member.Host)
	ip = ip.Unmap()
	switch {
	case a.member.Host == "" || a.member.Port < 1 || a.member.Port > 65535:
		f.What = fmt.Sprintf("the broker advertises %q, which is not a valid address", a.member)
		f.Why = "after bootstrap, clients connect only to advertised addresses"
	case err == nil && ip.IsUnspecified():
		f.What = fmt.Sprintf("the broker advertises %s, which is a wildcard address", a.member)
		f.Why = a.member.Host + " means \"all interfaces\" when listening; a client that connects there reaches its own machine or nothing"
	case isLoopback(a.member.Host, ip) && !isLocal(a.start):
		f.What = fmt.Sprintf("the broker was reached at %s but tells clients to connect to %s", a.start, a.member)
		f.Why = "on every other machine " + a.member.Host + " is that machine itself: clients bootstrap fine, then fail to connect, or reach another broker"
	default:
		return Finding{}, false
	}
	return f, true
}

func isLoopback(host string, ip netip.Addr) bool {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return ip.IsLoopback() || host == "localhost" || strings.HasPrefix(host, "localhost.") || strings.HasSuffix(host, ".localhost")
}

// isLocal reports whether the bootstrap address is this machine's loopback. Then an advertised loopback address is right.
func isLocal(e *Endpoint) bool {
	for _, a := range e.Lookup.Addrs {
		if !a.IsLoopback() {
			return false
		}
	}
	return true
}

// unreachableFinding returns the finding for an advertised address that accepts no connection.
func (a *advertised) unreachableFinding() *Finding {
	e := a.seen
	f := &Finding{Severity: Problem, Why: "after bootstrap, clients connect only to advertised addresses", Do: a.advise()}
	if e.Lookup.Failure != None {
		f.What = fmt.Sprintf("the broker advertises the name %q, which does not resolve here (%s)", a.member.Host, e.Lookup.Failure)
		if hint := nameHint(a.member.Host); strings.HasPrefix(hint, "a name") || strings.HasPrefix(hint, "this is") {
			f.Why += "; " + hint
			f.Do += "; if clients inside that network need the old name, give the broker two listeners, one for each side"
		}
		return f
	}
	if e.reached() {
		return nil
	}
	var whats []string
	for _, d := range e.Dials {
		whats = append(whats, dialWhat(netip.AddrPortFrom(d.Addr, uint16(e.Port)).String(), d))
	}
	f.What = fmt.Sprintf("the broker was reached at %s but advertises %s, which is unreachable from here: %s", a.start, a.member, strings.Join(whats, "; "))
	f.Why += a.unreachableHint()
	if a.start.String() == e.String() {
		f.Do = "the broker responded at this address a moment ago: check whether it is overloaded or limits connections (max.connections)"
	} else if !a.singleBroker {
		f.Do = "start the broker; if it is running, " + f.Do
	}
	return f
}

// unreachableHint compares the networks of the bootstrap address and of the advertised one.
func (a *advertised) unreachableHint() string {
	switch {
	case a.member.Host == a.start.Host && int(a.member.Port) != a.start.Port:
		return "; the host is right, the port is not: advertise the port that the container publishes or the load balancer exposes"
	case allPrivate(a.seen.Lookup.Addrs) && !allPrivate(a.start.Lookup.Addrs):
		return "; the advertised address is private, and reachable only inside its network"
	}
	return ""
}

func allPrivate(list []netip.Addr) bool {
	for _, a := range list {
		if !a.IsPrivate() && !a.IsLoopback() && !a.IsLinkLocalUnicast() {
			return false
		}
	}
	return len(list) > 0
}

// unusableServerFindings returns the problems of an advertised address whose server is not a usable broker. TLS alone is not a problem
// here; it is reported for the bootstrap address.
func (a *advertised) unusableServerFindings(now time.Time) ([]Finding, bool) {
	if a.seen.Answer.View != nil {
		return nil, false
	}
	var list []Finding
	for _, f := range serverFindings(a.seen, now) {
		if f.Severity == Problem {
			list = append(list, f)
		}
	}
	if len(list) == 0 {
		list = append(list, Finding{Severity: Problem, What: "the broker returns no metadata", Why: "clients need metadata to bootstrap", Do: a.advise()})
	}
	return list, true
}

func (a *advertised) identity(now time.Time) []Finding {
	id, view := a.seen.Answer.Identity, a.seen.Answer.View
	var list []Finding
	switch {
	case view != nil && a.cluster != "" && view.ClusterID != "" && view.ClusterID != a.cluster:
		return []Finding{{Severity: Problem, What: fmt.Sprintf("the advertised address leads to another cluster: %s, not %s", view.ClusterID, a.cluster),
			Why: "clients that bootstrap here read and write there, or fail with errors about unknown topics", Do: a.advise()}}
	case id.Checked && !id.Match:
		return []Finding{{Severity: Problem, What: fmt.Sprintf("the broker at this address is not broker %d", a.member.ID),
			Why: "clients get NOT_LEADER_OR_FOLLOWER for the partitions that broker " + fmt.Sprint(a.member.ID) + " leads",
			Do:  a.advise() + "; do not advertise a load balancer that serves several brokers"}}
	case id.Checked:
		list = append(list, Finding{Severity: OK, What: fmt.Sprintf("broker %d of this cluster answers there", a.member.ID)})
	default:
		list = append(list, Finding{Severity: OK, What: "a broker of this cluster answers there; its node id could not be verified"})
	}
	if ahead := id.Newest.Sub(now); !id.Newest.IsZero() && ahead > maxClockSkew {
		list = append(list, Finding{Severity: Warning, What: fmt.Sprintf("record timestamps are %s in the future", ahead.Round(time.Second)),
			Why: "retention and offset lookups depend on timestamps: the clock of a producer or a broker is ahead, or this machine's is behind",
			Do:  "synchronise the clocks (NTP) of brokers, producers and this machine"})
	}
	return list
}

// advise names the setting to change, and its new value.
func (a *advertised) advise() string {
	to := "HOST:PORT"
	what := fmt.Sprintf("; HOST:PORT must lead only to broker %d", a.member.ID)
	if a.singleBroker {
		to, what = a.start.String(), ""
	}
	return fmt.Sprintf("on broker %d set advertised.listeners=%s://%s%s (the name before :// is the listener's; "+
		"KAFKA_ADVERTISED_LISTENERS in a container; streambus serve --advertise %s) and restart it", a.member.ID, a.listener(), to, what, to)
}

// listener returns the name of the listener, or guesses it: by default it is that of its protocol.
func (a *advertised) listener() string {
	if a.name != "" {
		return a.name
	}
	if a.start.Answer == nil {
		return "PLAINTEXT"
	}
	return a.start.Answer.protocol()
}

func resolved(e *Endpoint) string {
	if e.Lookup.Literal {
		return "itself"
	}
	return addresses(e.Lookup.Addrs)
}

// statusText is the last column of the table.
func (a *advertised) statusText() string {
	e := a.seen
	switch {
	case a.member.Fenced:
		return "fenced"
	case e == nil:
		return "not tried"
	case e.Lookup.Failure != None:
		return "name " + string(e.Lookup.Failure)
	case len(e.Dials) == 0:
		return "no address"
	case e.Answer == nil:
		return string(e.Dials[0].Failure)
	case e.Answer.Kind != Broker:
		return string(e.Answer.Kind)
	case e.Answer.View == nil:
		return "no metadata"
	case a.cluster != "" && e.Answer.View.ClusterID != a.cluster:
		return "another cluster"
	case e.Answer.Identity.Checked && !e.Answer.Identity.Match:
		return "another broker"
	}
	return "yes"
}

// sharedFindings finds brokers of one list that advertise the same address.
func sharedFindings(list []*advertised) []Finding {
	var out []Finding
	first := map[string]*advertised{}
	for _, a := range list {
		key := a.start.String() + " " + a.member.String()
		if other, ok := first[key]; ok && other.member.ID != a.member.ID && !a.member.Fenced && !other.member.Fenced {
			out = append(out, Finding{Subject: a.subject(), Severity: Problem, What: fmt.Sprintf("brokers %d and %d advertise the same address", other.member.ID, a.member.ID),
				Why: "one of them is unreachable, and the partitions it leads are unavailable", Do: a.advise()})
			continue
		}
		first[key] = a
	}
	return out
}
