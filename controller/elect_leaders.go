package controller

import (
	"github.com/streambus/streambus/kafkaproto"
)

// ElectLeaders is Kafka's ElectLeaders request (KIP-183, KIP-460). The result is []ElectLeadersResult, in request
// order. The whole command fails with POLICY_VIOLATION if it would hold more than 10,000 elections.
type ElectLeaders struct {
	// Unclean selects an unclean election: the most complete running replica becomes the leader of a leaderless
	// partition, even if it lacks records. Otherwise the election is a preferred one: the first replica becomes the
	// leader if it is active, in the ISR, and catches up in a handover.
	Unclean bool
	// Topics are the partitions to hold elections for. Nil means all partitions, and the result then lists only those
	// that changed or failed.
	Topics []ElectLeadersTopic
}

// ElectLeadersTopic names partitions of a topic.
type ElectLeadersTopic struct {
	Name       string
	Partitions []kafkaproto.PartitionID
}

// ElectLeadersResult is the result for one topic.
type ElectLeadersResult struct {
	Name       string
	Partitions []ElectedLeader
}

// ElectedLeader is the result for one partition.
//
// Errors: UNKNOWN_TOPIC_OR_PARTITION, ELECTION_NOT_NEEDED, PREFERRED_LEADER_NOT_AVAILABLE,
// ELIGIBLE_LEADERS_NOT_AVAILABLE, LEADER_NOT_AVAILABLE (ErrElectionPending).
type ElectedLeader struct {
	Partition kafkaproto.PartitionID
	Err       error
}

func (ElectLeaders) command() {}

// These errors have Kafka's messages, which errBehind extends.
var (
	errNotNeeded    = kafkaproto.ErrElectionNotNeeded.With("Leader election not needed for topic partition.")
	errNotPreferred = kafkaproto.ErrPreferredLeaderNotAvailable.With("The preferred leader was not available.")
	errBehind       = kafkaproto.ErrPreferredLeaderNotAvailable.With("The preferred leader was not available: it has not caught up with the current leader.")
	errNotEligible  = kafkaproto.ErrEligibleLeadersNotAvailable.With("Eligible topic partition leaders are not available.")
)

func (d *decision) electLeaders(c ElectLeaders) ([]ElectLeadersResult, error) {
	results := d.electAll(d.election(), c)
	if len(d.events)+len(d.steps.awaited) > maxEventsPerRequest {
		return nil, errTooManyChanges
	}
	return results, nil
}

func (d *decision) electAll(e election, c ElectLeaders) []ElectLeadersResult {
	var results []ElectLeadersResult
	if c.Topics == nil {
		for t := range d.img.Topics() {
			a := ElectLeadersResult{Name: t.Name}
			for _, p := range t.Partitions {
				if err := d.electLeader(e, t, p, c.Unclean); err != errNotNeeded {
					a.Partitions = append(a.Partitions, ElectedLeader{p.ID, err})
				}
			}
			results = append(results, a)
		}
		return results
	}
	elected := map[kafkaproto.TopicPartition]bool{}
	for _, requested := range c.Topics {
		a := ElectLeadersResult{Name: requested.Name}
		for _, n := range requested.Partitions {
			a.Partitions = append(a.Partitions, ElectedLeader{n, d.electNamed(e, requested.Name, n, c.Unclean, elected)})
		}
		results = append(results, a)
	}
	return results
}

func (d *decision) electNamed(e election, topic string, n kafkaproto.PartitionID, unclean bool, elected map[kafkaproto.TopicPartition]bool) error {
	t, ok := d.img.Topic(topic)
	if !ok {
		return kafkaproto.ErrUnknownTopicOrPartition.With("No such topic as %s", topic)
	}
	if n < 0 || int(n) >= len(t.Partitions) {
		return kafkaproto.ErrUnknownTopicOrPartition.With("No such partition as %s-%d", topic, n)
	}
	id := kafkaproto.TopicPartition{Topic: t.ID, Partition: n}
	if elected[id] {
		return errNotNeeded // the request names it twice
	}
	elected[id] = true
	return d.electLeader(e, t, t.Partitions[n], unclean)
}

func (d *decision) electLeader(e election, t *Topic, p *Partition, unclean bool) error {
	if unclean || p.Leader == NoLeader {
		next, err := e.electLeaderlessOnRequest(t, p, unclean)
		if err == nil {
			d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
		}
		return err
	}
	if p.Leader == p.Replicas[0] {
		return errNotNeeded
	}
	cause := e.preferredCause(p)
	return d.requestChange(e, t, p, cause, func(after *Partition) error {
		switch {
		case after.Leader == after.Replicas[0], cause == causeDrain && after.Leader != p.Leader && after.Leader != NoLeader:
			return nil
		case after.Leader == p.Leader && len(e.successors(after, rulesOf(e.img, e.defaults, t), cause)) > 0:
			return errBehind
		}
		return errNotPreferred
	})
}

// electLeaderlessOnRequest returns the partition after an election that an operator has requested, if it has no leader.
func (e election) electLeaderlessOnRequest(t *Topic, p *Partition, unclean bool) (*Partition, error) {
	if p.Leader != NoLeader {
		return nil, errNotNeeded
	}
	e.forced = unclean
	rules := rulesOf(e.img, e.defaults, t)
	rules.unclean = unclean
	if next := e.nextState(p, rules); next != nil && next.Leader != NoLeader {
		return next, nil
	}
	if !unclean {
		return nil, errNotPreferred
	}
	if _, pending := e.uncleanLeader(p, t.ID); pending {
		return nil, ErrElectionPending
	}
	return nil, errNotEligible
}
