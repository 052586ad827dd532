package controller

import (
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// ElectLeaders is Kafka's request of that name (KIP-183, KIP-460). Answered with []ElectLeadersAnswer, in the order of the
// request. Error as a whole: POLICY_VIOLATION if that would be more than 10,000 elections.
type ElectLeaders struct {
	// Unclean lets the most complete running replica lead a partition that has no leader, even if it lacks records. Without it the
	// first replica becomes the leader, if it is in the ISR and lives.
	Unclean bool
	// Topics to hold elections for. Nil: for all, and only what changed or failed is told.
	Topics []ElectLeadersTopic
}

// ElectLeadersTopic names partitions of a topic.
type ElectLeadersTopic struct {
	Name       string
	Partitions []kafkaproto.PartitionID
}

// ElectLeadersAnswer answers for one topic.
type ElectLeadersAnswer struct {
	Name       string
	Partitions []ElectedLeader
}

// ElectedLeader is how the election of a partition's leader went. Errors: UNKNOWN_TOPIC_OR_PARTITION, ELECTION_NOT_NEEDED,
// PREFERRED_LEADER_NOT_AVAILABLE, ELIGIBLE_LEADERS_NOT_AVAILABLE, LEADER_NOT_AVAILABLE (ErrElectionPending).
type ElectedLeader struct {
	Partition kafkaproto.PartitionID
	Err       error
}

func (ElectLeaders) command() {}

// In Kafka's words.
var (
	errNotNeeded    = kafkaproto.ErrElectionNotNeeded.With("Leader election not needed for topic partition.")
	errNotPreferred = kafkaproto.ErrPreferredLeaderNotAvailable.With("The preferred leader was not available.")
	errNotEligible  = kafkaproto.ErrEligibleLeadersNotAvailable.With("Eligible topic partition leaders are not available.")
)

func (d *decision) electLeaders(c ElectLeaders) ([]ElectLeadersAnswer, error) {
	answers := d.electAll(d.election(), c)
	if len(d.events) > maxEventsPerRequest {
		return nil, errTooManyChanges
	}
	return answers, nil
}

func (d *decision) electAll(e election, c ElectLeaders) []ElectLeadersAnswer {
	var answers []ElectLeadersAnswer
	if c.Topics == nil {
		for t := range d.img.Topics() {
			a := ElectLeadersAnswer{Name: t.Name}
			for _, p := range t.Partitions {
				if err := d.electLeader(e, t, p, c.Unclean); err != errNotNeeded {
					a.Partitions = append(a.Partitions, ElectedLeader{p.ID, err})
				}
			}
			answers = append(answers, a)
		}
		return answers
	}
	held := map[kafkaproto.TopicPartition]bool{}
	for _, asked := range c.Topics {
		a := ElectLeadersAnswer{Name: asked.Name}
		for _, n := range asked.Partitions {
			a.Partitions = append(a.Partitions, ElectedLeader{n, d.electNamed(e, asked.Name, n, c.Unclean, held)})
		}
		answers = append(answers, a)
	}
	return answers
}

func (d *decision) electNamed(e election, topic string, n kafkaproto.PartitionID, unclean bool, held map[kafkaproto.TopicPartition]bool) error {
	t, ok := d.img.Topic(topic)
	if !ok {
		return kafkaproto.ErrUnknownTopicOrPartition.With("No such topic as %s", topic)
	}
	if n < 0 || int(n) >= len(t.Partitions) {
		return kafkaproto.ErrUnknownTopicOrPartition.With("No such partition as %s-%d", topic, n)
	}
	id := kafkaproto.TopicPartition{Topic: t.ID, Partition: n}
	if held[id] {
		return errNotNeeded // the request names it twice
	}
	held[id] = true
	return d.electLeader(e, t, t.Partitions[n], unclean)
}

func (d *decision) electLeader(e election, t *Topic, p *Partition, unclean bool) error {
	next, err := e.requested(t, p, unclean)
	if err == nil {
		d.emit(&PartitionChanged{Topic: t.ID, Partition: *next})
	}
	return err
}

// requested returns the partition after an election that an operator has requested.
func (e election) requested(t *Topic, p *Partition, unclean bool) (*Partition, error) {
	if unclean && p.Leader != NoLeader || !unclean && p.Leader == p.Replicas[0] {
		return nil, errNotNeeded
	}
	e.forced = unclean
	next := e.preferred(t.ID, p)
	if next == nil {
		rules := rulesOf(e.img, e.defaults, t)
		rules.unclean = unclean
		next = e.changed(p, rules)
	}
	if next != nil && next.Leader != p.Leader {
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

// preferred is the partition led by its first replica, or nil where that may not lead. If a resigning broker leads, any other replica in the
// ISR is better than that. A partition without a leader is left to chooseLeader, because its ISR may be unproven.
// A replica on a slow disk leads only in place of a resigning broker, if no other can.
func (e election) preferred(topic kafkaproto.TopicID, p *Partition) *Partition {
	first := p.Replicas[0]
	may := func(r int32) bool { return slices.Contains(p.ISR, r) && e.active(r) && !e.avoids(topic, p, r) }
	if e.resigning[p.Leader] && !slices.ContainsFunc(p.Replicas, may) {
		may = func(r int32) bool { return slices.Contains(p.ISR, r) && e.active(r) && !e.drained[r] }
	}
	if i := slices.IndexFunc(p.Replicas, may); i > 0 && e.resigning[p.Leader] {
		first = p.Replicas[i]
	}
	if p.Leader == first || p.Leader == NoLeader || !may(first) {
		return nil
	}
	n := *p
	n.Leader = first
	n.LeaderEpoch++
	n.PartitionEpoch++
	return &n
}
