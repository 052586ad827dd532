package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/config"
)

// An outage is the set of faults that stays in place during the liveness phase. It does not specify what must keep
// working: the checks derive that from the state of the network and the nodes (liveness.go).

// hostFault is a fault of one node that does not end by itself.
type hostFault uint8

const (
	hostSilent          hostFault = iota // without power: connections time out
	hostKilled                           // connections are refused
	hostFrozen                           // SIGSTOP
	hostIsolated                         // from all nodes, but not from the clients
	hostDeaf                             // receives nothing from nodes
	hostMute                             // nothing that it sends reaches a node
	hostNoOutbound                       // a firewall drops its requests to nodes
	hostNoInbound                        // a firewall drops the requests of nodes to it
	hostCutFromBrokers                   // with dedicated controllers, it still reaches those
	hostCutFromVoters                    // with dedicated controllers, it still reaches the brokers
	hostCutFromNeighbor                  // the broker with the next id
	hostSlowDisk
	hostFaults
)

// takesOut is the number of faults, from the first, after which no node hears from the host.
const takesOut = int(hostNoOutbound) + 1

func (f hostFault) String() string {
	return [hostFaults]string{
		"silent", "killed", "frozen", "isolated", "deaf", "mute", "without outbound connections", "without inbound connections",
		"cut off from the brokers", "cut off from the voters", "cut off from its neighbor", "on a slow disk",
	}[f]
}

type faultyHost struct {
	id    int32
	fault hostFault
}

func (h faultyHost) String() string { return fmt.Sprintf("node %d %s", h.id, h.fault) }

// outage has its fields in the order in which they take effect.
type outage struct {
	controllers int // dedicated ones, during the whole run; 0: the brokers vote

	recovered bool         // the cluster first recovers from the random faults
	laggards  []faultyHost // fail one after the other, so that their logs differ, and return when the outage begins
	powerCut  *powerCut
	hosts     []faultyHost
	latency   time.Duration // one way, between all nodes
	syncDelay time.Duration // of a slow disk
	voters    []faultyHost  // dedicated controllers
	staged    bool          // they fail when the ISRs have adapted to the other faults
}

// powerCut stops the nodes at once. They start in any order, and may crash while they do. The outage's hosts never come to serve again.
type powerCut struct {
	brokersOnly bool
	crashes     map[int32][]startCrash
}

const (
	// slowLag is replica.lag.time.max.ms with latency or a slow disk. Like the default, it is too long to remove a replica for either.
	slowLag = 8 * time.Second
	// stageTime is enough for a failed broker to leave the ISRs.
	stageTime = 2*slowLag + sessionTime
)

// addOutage turns a plan into one with a liveness phase.
func (p *plan) addOutage(d *planDice) {
	o := &outage{recovered: d.percent(70)}
	p.outage = o
	p.length, p.faults.count = 6*time.Second, d.below(6)
	p.elastic = false // an operator's steps need all nodes
	p.moves = min(p.moves, 3)
	p.movers = max(p.movers, 1)
	p.transactionTimeout, p.timeout = time.Minute, timeout{requestTimeout, 8}
	if d.percent(50) {
		o.controllers = 3
	}
	if d.percent(80) {
		p.policy = always
		for i := range p.topics {
			p.topics[i].rules.policy, p.topics[i].own = always, false
		}
	}
	brokers := d.shuffled(1, p.nodes)
	failing := brokers[:1+d.below(p.nodes/2)]
	switch kind := d.below(10); {
	case kind < 3:
		o.addPowerCut(d, brokers, failing)
	case kind < 6:
		o.addQuorumLoss(d, p, brokers)
	case kind < 8:
		o.hosts = faultyHosts(d, failing, int(hostSlowDisk))
	case kind < 9: // the controller hears from every broker, so only the leaders can notice
		o.controllers = 3
		for _, id := range brokers[:1+d.below(2)] {
			o.hosts = append(o.hosts, faultyHost{id, []hostFault{hostCutFromBrokers, hostCutFromBrokers, hostCutFromNeighbor}[d.below(3)]})
		}
	default:
		o.hosts = []faultyHost{{brokers[0], hostSlowDisk}}
		o.syncDelay = []time.Duration{500 * time.Millisecond, time.Second, 3 * time.Second}[d.below(3)]
	}
	if o.syncDelay == 0 && len(o.voters) == 0 && d.percent(35) {
		o.laggards = faultyHosts(d, brokers[len(brokers)-1-d.below(2):], takesOut)
	}
	var overrides []string
	if o.syncDelay == 0 && d.percent(20) {
		o.latency = []time.Duration{175 * time.Millisecond, 500 * time.Millisecond}[d.below(2)]
	}
	if o.latency > 0 || o.syncDelay > 0 {
		overrides = append(overrides, fmt.Sprintf("replica.lag.time.max.ms=%d", slowLag.Milliseconds()))
	}
	if o.latency > 0 { // it is the default that has to tolerate a slow network
		defaults, _, err := config.Load(config.Sources{})
		if err != nil {
			panic(err)
		}
		overrides = append(overrides, fmt.Sprintf("broker.session.timeout.ms=%d", defaults.Duration("broker.session.timeout.ms").Milliseconds()))
	}
	p.config = makeConfig(d, p.policy, overrides...)
}

func (o *outage) addPowerCut(d *planDice, brokers, lost []int32) {
	o.powerCut = &powerCut{brokersOnly: d.percent(20), crashes: map[int32][]startCrash{}}
	if d.percent(15) {
		lost = nil
	}
	for _, id := range lost {
		o.hosts = append(o.hosts, faultyHost{id, hostSilent})
	}
	for _, id := range brokers {
		var crashes []startCrash
		for len(crashes) < 2 && d.percent(30) {
			crashes = append(crashes, randomStartCrash(d))
		}
		if last := len(crashes) - 1; last >= 0 {
			crashes[last].final = slices.Contains(lost, id)
			o.powerCut.crashes[id] = crashes
		}
	}
}

func (o *outage) addQuorumLoss(d *planDice, p *plan, brokers []int32) {
	if o.controllers == 0 && d.percent(40) {
		o.hosts = faultyHosts(d, brokers[:p.nodes/2+1], takesOut)
		return
	}
	o.controllers = 3
	o.voters = faultyHosts(d, d.shuffled(firstControllerID, o.controllers)[:2+d.below(2)], takesOut)
	if d.percent(40) {
		o.hosts = faultyHosts(d, brokers[:1], int(hostSlowDisk))
		o.staged = d.percent(60)
	}
}

// faultyHosts gives each node one of the first kinds of hostFault.
func faultyHosts(d *planDice, ids []int32, kinds int) (out []faultyHost) {
	for _, id := range ids {
		out = append(out, faultyHost{id, hostFault(d.below(kinds))})
	}
	return out
}

// shuffled returns n consecutive ids in a random order.
func (d *planDice) shuffled(first int32, n int) (ids []int32) {
	for i := range n {
		ids = slices.Insert(ids, d.below(i+1), first+int32(i))
	}
	return ids
}

func (o *outage) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d dedicated controllers, after a recovery %v, laggards %v, hosts %v, voters %v (later: %v), latency %v, sync delay %v",
		o.controllers, o.recovered, o.laggards, o.hosts, o.voters, o.staged, o.latency, o.syncDelay)
	if o.powerCut != nil {
		fmt.Fprintf(&b, ", power cut (brokers only: %v), then crashes %v", o.powerCut.brokersOnly, o.powerCut.crashes)
	}
	return b.String()
}

// run is the liveness phase. The workload and all other checks continue during it.
func (o *outage) run(s *Sim) {
	d := dice{s, streamOutage, 0}
	if o.recovered && !s.awaitAllInSync() {
		return
	}
	live := &liveness{s: s}
	live.start()
	for _, h := range o.laggards {
		o.begin(s, h)
		s.runUntil(s.now()+d.between(time.Second, 3*sessionTime), nil)
	}
	if o.powerCut != nil {
		o.cutPower(s, d)
	} else {
		o.end(s)
		for _, h := range o.hosts {
			o.begin(s, h)
		}
	}
	s.net.latency = o.latency
	if o.staged {
		s.runUntil(s.now()+stageTime, nil)
	}
	for _, h := range o.voters {
		o.begin(s, h)
	}
	s.runUntil(s.now()+settleTime, func() bool {
		return !slices.ContainsFunc(s.nodes[1:], func(n *node) bool { return len(n.startCrashes) > 0 })
	})
	live.check()
	live.electUnclean()
	live.stop()
	if !s.check.failed() {
		s.note("fault", "the outage ends")
		o.end(s)
		s.endFaults()
	}
}

func (o *outage) begin(s *Sim, h faultyHost) {
	n := s.node(h.id)
	s.check.faults++
	s.note("fault", "from now on: %s", h)
	switch h.fault {
	case hostSilent, hostKilled:
		s.check.crashed(h.fault == hostSilent)
		n.kill(h.fault == hostSilent)
		n.lost = true
	case hostFrozen:
		n.frozen = true
		n.lost = n.process == nil
		n.pause()
	case hostSlowDisk:
		n.syncDelay.Store(int64(o.syncDelay))
	default:
		for _, other := range s.quorum.members {
			if other != n {
				s.net.disconnect(h, other)
			}
		}
	}
}

// disconnect applies a network fault to the links between its host and one other node.
func (n *network) disconnect(h faultyHost, other *node) {
	out, in := [2]int32{h.id, other.id}, [2]int32{other.id, h.id}
	switch {
	case h.fault == hostDeaf:
		n.severOneWay(in, out)
	case h.fault == hostMute:
		n.severOneWay(out, in)
	case h.fault == hostNoOutbound:
		n.blocked[out] = true
	case h.fault == hostNoInbound:
		n.blocked[in] = true
	case h.fault == hostIsolated,
		h.fault == hostCutFromBrokers && !other.dedicated,
		h.fault == hostCutFromVoters && slices.Contains(n.s.quorum.voters, other),
		h.fault == hostCutFromNeighbor && other.id == h.id%int32(n.s.plan.nodes)+1:
		n.severed[out], n.severed[in] = true, true
	}
}

// severOneWay cuts one direction. As in TCP, the other one works only until the connections break, because a new one needs both.
func (n *network) severOneWay(link, reverse [2]int32) {
	severed := n.severed // outage.end replaces the map
	severed[link] = true
	n.s.later(dice{n.s, streamOutage, link[0]}.between(breakMin, breakMax), "connections broke", func() { severed[reverse] = true })
}

// cutPower returns when the nodes that survive have been started.
func (o *outage) cutPower(s *Sim, d dice) {
	const maxBootDelay = 3 * sessionTime // a controller fences the brokers that take longer than a session
	s.note("fault", "the power fails, for the brokers only: %v", o.powerCut.brokersOnly)
	s.check.faults++
	if o.recovered && len(o.laggards) == 0 {
		s.check.live.commonFailure = s.now()
	}
	o.reconnect(s)
	spread := []time.Duration{time.Second, maxBootDelay}[d.below(2)]
	for _, n := range s.quorum.members {
		if n.dedicated && o.powerCut.brokersOnly {
			continue
		}
		s.check.crashed(true)
		n.kill(true)
		n.frozen, n.paused, n.lost = false, false, true
		n.startCrashes = o.powerCut.crashes[n.id]
		if len(n.startCrashes) > 0 || !slices.Contains(o.hosts, faultyHost{n.id, hostSilent}) {
			s.later(d.between(100*time.Millisecond, spread), "power returns", func() {
				n.lost = false
				n.start()
			})
		}
	}
	s.runUntil(s.now()+spread, nil)
}

func (o *outage) reconnect(s *Sim) {
	s.net.severed, s.net.blocked, s.net.latency = map[[2]int32]bool{}, map[[2]int32]bool{}, 0
	s.net.heal()
}

// end ends the faults that have begun.
func (o *outage) end(s *Sim) {
	o.reconnect(s)
	for _, n := range s.quorum.members {
		n.syncDelay.Store(0)
		if n.frozen {
			n.frozen = false
			n.resume()
		}
		if n.lost {
			n.lost = false
			n.start()
		}
	}
}
