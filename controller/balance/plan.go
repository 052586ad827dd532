// Package balance plans replica moves: off dead and drained brokers, across racks, off nearly full disks, and towards an even load.
//
// It is pure: it takes a Cluster and returns moves. The CLI and the node's balancer execute them as ordinary reassignments.
//
// Read plan.go for the goals and their priority, and state.go for how a target broker is chosen.
package balance

import "cmp"

// Goal is what a move is for. A plan follows them in this order, and no later one breaks what an earlier one has reached.
type Goal uint8

// Goals.
const (
	Live    Goal = iota + 1 // each partition has its number of replicas on brokers that are not dead
	Racks                   // its replicas are on different racks, as far as there are racks
	Drained                 // no replica is on a drained broker
	Disks                   // no disk is more than 80% full while another has room
	Even                    // each broker has about as many replicas, bytes and leaderships as the others
)

// Cluster is what a plan is made for.
type Cluster struct {
	Brokers    []Broker
	Partitions []Partition
}

// Broker is a registered broker. One that only partitions name counts as dead.
type Broker struct {
	ID   int32
	Rack string // empty: none, which counts as a rack of its own
	// Down says that the broker does not live. It gets nothing. Its replicas stay, because it may come back, unless it is Dead, too.
	Down, Dead bool
	Drained    bool // it must lose all replicas, and gets none
	Cordoned   bool // it gets no replicas, and keeps those that it has
	NoLeaders  bool // it is about to restart, and gets no leaderships
	// Size and Used are the bytes of its disks. Size is 0 if they are not known.
	Size, Used int64
}

// Partition is a partition as it is, or, if it is moving, as it will be.
type Partition struct {
	Topic      string
	Number     int32
	Replicas   []int32 // the preferred leader first
	Bytes      int64   // of one replica
	Internal   bool
	Leaderless bool // nobody leads it, so nobody can copy it
	Moving     bool // only the goal Live changes where it goes
	// Growing says that the topic's number of replicas follows the number of brokers. A drain lowers it if it has to.
	Growing bool
	// Pinned says that it has been moved a short time ago. The goals Disks and Even leave it where it is.
	Pinned bool
}

// Move gives a partition other replicas, or another order of them.
type Move struct {
	Topic     string
	Partition int32
	From, To  []int32
	Bytes     int64 // that have to be copied
	Goal      Goal  // the first one that it is for
	Reason    string
}

// Stuck is a replica that should go, and can't.
type Stuck struct {
	Topic     string
	Partition int32
	Broker    int32
	Reason    string
}

// Plan returns the moves that lead to the goals up to the last one, and what is in the way. Moves of leadership alone come first, because
// they cost nothing, then those of each goal in order, internal topics first. No partition is in it twice. Carry it out to its end, a few
// moves at a time, and don't make another one after each move: what is best seen from half way may lead back. When all is done, a new plan
// is empty.
func Plan(c Cluster, last Goal) ([]Move, []Stuck) {
	s := newState(c)
	for range maxPasses {
		s.changed, s.stuck = false, nil
		for _, step := range []struct {
			goal Goal
			do   func(*state)
		}{
			{Live, (*state).replaceDead}, {Racks, (*state).spreadOverRacks}, {Drained, (*state).emptyDrained}, {Disks, (*state).relieveDisks},
			{Even, (*state).evenReplicas}, {Even, (*state).evenBytes}, {Even, (*state).evenLeaders},
		} {
			if step.goal <= last {
				step.do(s)
			}
		}
		if !s.changed {
			break
		}
	}
	return s.moves(), s.stuck
}

// Leaders returns only the moves that even out leaderships, which copy nothing.
func Leaders(c Cluster) []Move {
	s := newState(c)
	s.evenLeaders()
	return s.moves()
}

// maxPasses is how often all goals are looked at. What a later goal moves may make room for an earlier one. Two or three passes are usual.
const maxPasses = 20

// compareMoves is the order in which moves begin.
func compareMoves(a, b Move) int {
	costs := func(m Move) int {
		if sameSet(m.From, m.To) {
			return 0
		}
		return 1
	}
	return cmp.Or(cmp.Compare(costs(a), costs(b)), cmp.Compare(a.Goal, b.Goal))
}
