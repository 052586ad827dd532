package controller

import (
	"slices"
	"strconv"
	"time"

	"github.com/streambus/streambus/internal/planted"
	"github.com/streambus/streambus/kafkaproto"
)

// election computes what becomes of partitions when what is known about one broker changes: it leaves, comes back under a
// new registration, or starts to serve. KIP-966 is the source of the rules on ELR and last known leader, whose lists are
// kept only where the feature is finalized; without it the last member never leaves an ISR.
type election struct {
	img       *Image
	defaults  Defaults
	actives   map[int32]bool // of img, looked up once for all partitions
	drained   map[int32]bool // brokers that should not be elected
	resigning map[int32]bool // those of them that should also give up what they lead
	forced    bool           // an operator has requested an unclean election, which waits for no broker that is down

	// The controller's soft state.
	now        time.Time
	sessions   sessionTable
	alive      map[int32]bool // heard from within the session
	attendance map[int32]attendance
	reports    logReports
	departures *[]departure

	// One broker may be in several of these roles; NoLeader stands for none.
	leaving     int32 // may no longer lead, and leaves each ISR that has other members
	registering int32 // is still fenced, and leads only where nobody else can
	unfenced    int32 // counts as active, although the image does not say so yet

	// What is known of the leaving broker.
	leavingServes bool // it still serves, so it keeps leading what nobody else can lead
	lostData      bool // it may lack acknowledged records, so it leaves each ELR as well
	emptyDisk     bool // its data directories are new: only an unclean election can make it the leader (lost_replicas.go)

	mark replicaMark // of the registering broker's replica (unproven.go)
}

func (d *decision) election() election {
	actives := map[int32]bool{}
	alive := map[int32]bool{}
	attendances := map[int32]attendance{}
	for b := range d.img.Brokers() {
		actives[b.ID] = b.Active()
		alive[b.ID] = d.alive(b)
		attendances[b.ID] = d.sessions.attendance(b.ID, d.now, d.sessionTimeout())
	}
	return election{
		img: d.img, defaults: d.defaults, actives: actives, drained: d.img.takesNoLeaders(),
		resigning: parseBrokerIDs(d.img.Config(BrokerConfig, "")[drainLeadersKey]),
		now:       d.now, sessions: d.sessions, alive: alive, attendance: attendances, reports: d.reports, departures: &d.departures,
		leaving: NoLeader, registering: NoLeader, unfenced: NoLeader,
	}
}

// electForBroker emits the changes of all partitions that have a replica on a broker.
func (d *decision) electForBroker(broker int32, e election) {
	for t := range d.img.Topics() {
		var rules topicRules
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, broker) || !e.affects(p) {
				continue
			}
			if rules == (topicRules{}) {
				rules = rulesOf(d.img, d.defaults, t)
			}
			next := e.changed(p, rules)
			if next == nil {
				continue
			}
			d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
			if e.leftToSilent(p, next) && next.needs(markWitness, broker) {
				d.departures = append(d.departures, departure{kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}, broker, next.PartitionEpoch})
			}
		}
	}
}

// leaderless returns the elections that are possible now among the partitions without a leader.
func (e election) leaderless() (events []Event) {
	for t := range e.img.Topics() {
		for _, p := range t.Partitions {
			if p.Leader != NoLeader || !slices.ContainsFunc(p.Replicas, e.active) {
				continue
			}
			if next := e.changed(p, rulesOf(e.img, e.defaults, t)); next != nil && next.Leader != NoLeader {
				events = append(events, &PartitionChanged{Topic: t.ID, Partition: *next})
			}
		}
	}
	return events
}

// affects says whether the change of the broker can matter to a partition. It is a quick check, because most are not affected.
func (e election) affects(p *Partition) bool {
	if e.unfenced != NoLeader {
		return p.Leader == NoLeader
	}
	return p.Leader == e.leaving || slices.Contains(p.ISR, e.leaving) || slices.Contains(p.ELR, e.leaving) ||
		slices.Contains(p.LastKnownELR, e.leaving)
}

// uncleanElection is the property that lets replicas lead that lack records.
const uncleanElection = "unclean.leader.election.enable"

// topicRules are what a topic's configuration says about elections.
type topicRules struct {
	topic   kafkaproto.TopicID
	minISR  int
	unclean bool
}

func rulesOf(img *Image, d Defaults, t *Topic) topicRules {
	r := topicRules{topic: t.ID, minISR: max(1, d.MinInSyncReplicas), unclean: d.UncleanElection}
	if n, err := strconv.Atoi(dynamic(img, t.Name, minISR)); err == nil {
		r.minISR = max(1, n)
	}
	if b, err := strconv.ParseBool(dynamic(img, t.Name, uncleanElection)); err == nil {
		r.unclean = b
	}
	return r
}

// dynamic is a topic's config as set on the topic or for the whole cluster, else empty.
func dynamic(img *Image, topic, key string) string {
	if v, ok := img.Config(TopicConfig, topic)[key]; ok {
		return v
	}
	return img.Config(BrokerConfig, "")[key]
}

// changed returns the partition with the leader, ISR and ELR that it must have now, or nil if nothing changes.
func (e election) changed(p *Partition, rules topicRules) *Partition {
	n := *p
	n.ISR, n.ELR, n.LastKnownELR = e.remaining(p, rules)
	n.Leader = e.chooseLeader(&n, rules)
	if n.Leader == NoLeader && e.leavingServes && p.Leader == e.leaving {
		return nil
	}
	if n.Leader != NoLeader && !slices.Contains(n.ISR, n.Leader) {
		clean := slices.Contains(n.ELR, n.Leader)
		n.ISR, n.ELR, n.LastKnownELR = []int32{n.Leader}, without(n.ELR, n.Leader), nil
		if !clean || len(n.ISR) >= min(rules.minISR, len(n.Replicas)) {
			// After an unclean election the others have records that the leader lacks. With an ISR that is large enough, the leader
			// acknowledges records that the others lack. Neither may be elected any more.
			n.ELR = nil
		}
	}
	if n.Leader != NoLeader && e.img.Features()[EligibleReplicas] == 0 {
		n.ELR, n.LastKnownELR = nil, nil // left from when the feature was on
	}
	if e.mustSuspend(rules.topic, p, &n) {
		n = e.suspended(p)
	}
	restarted := e.registering != NoLeader && n.Leader == e.registering && !planted.Is(planted.EpochReused)
	if n.Leader != p.Leader || restarted {
		n.LeaderEpoch++
	} else if slices.Equal(n.ISR, p.ISR) && slices.Equal(n.ELR, p.ELR) && slices.Equal(n.LastKnownELR, p.LastKnownELR) {
		return nil
	}
	n.PartitionEpoch++
	return n.settled(e.active, rules.minISR)
}

// remaining returns ISR, ELR and last known leader without the leaving broker.
func (e election) remaining(p *Partition, rules topicRules) (isr, elr, lastKnown []int32) {
	isr, elr, lastKnown = p.ISR, p.ELR, p.LastKnownELR
	if e.leaving == NoLeader {
		return isr, elr, lastKnown
	}
	isr = without(p.ISR, e.leaving)
	if suspended := len(p.ISR) == 0 && len(p.ELR) > 0; e.img.Features()[EligibleReplicas] == 0 && !suspended {
		if e.emptyDisk {
			return isr, without(elr, e.leaving), without(lastKnown, e.leaving)
		}
		if len(isr) == 0 {
			isr = p.ISR
		}
		return isr, elr, lastKnown
	}
	isr, elr, lastKnown = updateELR(p, isr, e.leaving, e.lostData, rules.minISR)
	if e.emptyDisk {
		lastKnown = without(lastKnown, e.leaving)
	}
	return isr, elr, lastKnown
}

// updateELR returns ELR and last known leader of a partition whose ISR becomes isr, in a cluster that has the feature. With
// min.insync.replicas members in the ISR, records are acknowledged without the others, so the ELR is empty.
func updateELR(p *Partition, isr []int32, leaving int32, lostData bool, minISR int) (_, elr, lastKnown []int32) {
	if len(isr) >= min(minISR, len(p.Replicas)) {
		return isr, nil, nil
	}
	for _, r := range p.Replicas {
		was := slices.Contains(p.ISR, r) || slices.Contains(p.ELR, r)
		if was && !slices.Contains(isr, r) && (r != leaving || !lostData) {
			elr = append(elr, r)
		}
	}
	if len(isr) > 0 {
		return isr, elr, nil
	}
	if p.Leader != NoLeader {
		return isr, elr, []int32{p.Leader}
	}
	if len(p.LastKnownELR) == 0 && slices.Contains(p.ISR, leaving) {
		return isr, elr, []int32{leaving} // a restored or recovered partition has an ISR, but has had no leader yet
	}
	return isr, elr, p.LastKnownELR
}

// chooseLeader returns the leader for a partition whose ISR and ELR are up to date.
func (e election) chooseLeader(p *Partition, rules topicRules) int32 {
	if slices.Contains(p.ISR, p.Leader) && e.active(p.Leader) {
		return p.Leader
	}
	// Electing a silent broker would end a suspension (silent_brokers.go).
	available := func(r int32) bool { return e.active(r) && (p.Leader != NoLeader || !e.silent(r)) }
	for _, eligible := range [][]int32{p.ISR, p.ELR} {
		for _, avoided := range []bool{false, true} {
			for _, r := range p.Replicas {
				if e.avoids(rules.topic, p, r) == avoided && slices.Contains(eligible, r) && available(r) && !e.unproven(rules.topic, p, r) {
					return r
				}
			}
		}
	}
	for _, r := range p.candidates() { // the last known leader, or the registering broker
		if (r == e.registering || available(r)) && !e.unproven(rules.topic, p, r) {
			return r
		}
	}
	if rules.unclean {
		leader, _ := e.uncleanLeader(p, rules.topic)
		return leader
	}
	return NoLeader
}

func (e election) active(id int32) bool {
	return id == e.unfenced || id != e.leaving && e.actives[id]
}

// without is a copy of list that lacks id, or the list itself if it does.
func without(list []int32, id int32) []int32 {
	if !slices.Contains(list, id) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(r int32) bool { return r == id })
}
