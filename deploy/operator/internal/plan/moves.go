package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/streambus/streambus/controller/balance"
)

// maxMovesPerRequest is below the controller's limit on the changes of one request.
const maxMovesPerRequest = 500

// Queue has the moves of a plan that have not started. Planning again after every move could undo earlier moves, so a plan runs to its end.
// The Queue is not stored: after a restart, the operator plans again.
type Queue struct {
	goal  string // empty: there is no plan
	moves []balance.Move
	pace  balance.Pace
}

// Planned reports whether a plan is being run.
func (q Queue) Planned() bool { return q.goal != "" }

func (s *Snapshot) drain(leaving []int32) (Step, Queue) {
	replicas := 0
	for _, node := range leaving {
		if !slices.Contains(s.Cluster.Drained, node) {
			return step(Draining, "draining nodes %v", leaving).with(Save{s.State.draining(node)}, Drain{node}), Queue{}
		}
		replicas += s.Cluster.Replicas[node]
	}
	draining := step(Draining, "draining nodes %v: %d replicas left%s", leaving, replicas, s.Cluster.describeMoves())
	goal := fmt.Sprint("drain ", leaving)
	switch {
	case replicas > 0 && s.State.Outcome == OutcomeDrained: // a repeated upgrade must wait again
		return draining.with(Save{s.State.responding(s.Request, OutcomeAccepted, "")}), Queue{}
	case s.Queue.goal == goal && len(s.Queue.moves) > 0:
		return s.start(draining, s.Queue)
	case s.Queue.Planned():
		return draining, Queue{} // the next snapshot has the contents of the log directories
	case replicas == 0:
		drained := step(Drained, "nodes %v are drained: repeat the upgrade if it has timed out, or upgrade with the old size to undrain them", leaving)
		if s.State.Outcome != OutcomeDrained {
			drained = drained.with(Save{s.State.responding(s.Request, OutcomeDrained, "")})
		}
		return drained, Queue{}
	case s.Cluster.moving() > 0:
		return draining, Queue{}
	}
	moves, obstacle := s.planDrain(leaving)
	if len(moves) == 0 && obstacle != "" {
		return step(DrainBlocked, "cannot drain nodes %v: %s", leaving, obstacle), Queue{}
	}
	if len(moves) == 0 {
		draining.Message += "; they are in log directories but not in the metadata, so they are being deleted, or ACLs hide their topics"
		return draining, Queue{}
	}
	return s.start(draining, Queue{goal: goal, moves: moves})
}

// planDrain returns the moves off some nodes, and a description of the replicas that cannot move.
func (s *Snapshot) planDrain(leaving []int32) (_ []balance.Move, obstacle string) {
	c := s.Cluster.Placement
	c.Brokers = slices.Clone(c.Brokers)
	for i := range c.Brokers {
		c.Brokers[i].Drained = c.Brokers[i].Drained || slices.Contains(leaving, c.Brokers[i].ID)
	}
	moves, stuck := balance.Plan(c, balance.Drained)
	moves = slices.DeleteFunc(moves, func(m balance.Move) bool {
		return !slices.ContainsFunc(leaving, func(id int32) bool { return slices.Contains(m.From, id) && !slices.Contains(m.To, id) })
	})
	stuck = slices.DeleteFunc(stuck, func(r balance.Stuck) bool { return !slices.Contains(leaving, r.Broker) })
	if len(stuck) > 0 {
		obstacle = fmt.Sprintf("no eligible broker for %d replicas, such as %s:%d (%s)", len(stuck), stuck[0].Topic, stuck[0].Partition, stuck[0].Reason)
	}
	return moves, obstacle
}

// balance runs one plan, as `cluster balance` does. The plan needs every broker, and the final size of every volume.
func (s *Snapshot) balance() (Step, Queue) {
	for _, p := range s.Pods {
		broker, registered := s.Cluster.broker(p.Node)
		if p.Phase != Ready || p.Node >= s.Brokers.First && p.Node < s.Brokers.End && (!registered || broker.Down) {
			return step(WaitingForPod, "balancing waits for pod %s", p.Name), s.Queue
		}
	}
	if resize := s.resize(); resize.Reason == Resizing && len(resize.Actions) == 0 {
		return step(Balancing, "balancing waits for a volume: %s", resize.Message), s.Queue
	}
	goal := fmt.Sprint("balance ", s.Brokers)
	q := s.Queue
	moving := s.Cluster.moving()
	switch {
	case q.goal != goal && (q.Planned() || moving > 0):
		return step(Balancing, "balancing waits for %d reassignments%s", moving, s.Cluster.describeMoves()), Queue{}
	case q.goal != goal:
		q.goal = goal
		q.moves, _ = balance.Plan(s.Cluster.Placement, balance.Even) // replicas that cannot move stay, and harm no other move
	}
	if len(q.moves)+moving > 0 {
		return s.start(step(Balancing, "balancing: %d partitions left%s", len(q.moves)+moving, s.Cluster.describeMoves()), q)
	}
	st := s.State
	st.Balance = false
	return step(Balancing, "electing the preferred leaders").with(ElectLeaders{}, Save{st}), Queue{}
}

// start adds the moves that the limits allow to a step, and returns the rest. It drops moves that the cluster has outdated.
func (s *Snapshot) start(next Step, q Queue) (Step, Queue) {
	type topicPartition struct {
		topic     string
		partition int32
	}
	c := s.Cluster
	partitions := map[topicPartition]balance.Partition{}
	for _, p := range c.Placement.Partitions {
		partitions[topicPartition{p.Topic, p.Number}] = p
	}
	room := c.MaxMoves - c.moving()
	var started, rest []balance.Move
	for _, m := range q.moves {
		added := slices.DeleteFunc(slices.Clone(m.To), func(id int32) bool { return slices.Contains(m.From, id) })
		switch p := partitions[topicPartition{m.Topic, m.Partition}]; {
		case p.Moving || !slices.Equal(p.Replicas, m.From) || slices.ContainsFunc(added, c.ineligible):
		case len(started) == maxMovesPerRequest:
			rest = append(rest, m)
		case len(added) == 0:
			started = append(started, m)
		case room > 0 && q.pace.Allows(s.Now, m.Bytes, c.BytesPerSecond):
			room--
			started = append(started, m)
		default:
			rest = append(rest, m)
		}
	}
	if len(started) > 0 {
		next = next.with(Reassign{started})
	}
	q.moves = rest
	return next, q
}

func (c *Cluster) ineligible(node int32) bool {
	broker, registered := c.broker(node)
	return !registered || broker.Down || broker.Drained
}

// describeMoves returns the end of a message that names a running reassignment, if possible one that cannot finish. It may be anyone's.
func (c *Cluster) describeMoves() (text string) {
	for _, p := range c.Placement.Partitions {
		if !p.Moving {
			continue
		}
		move := fmt.Sprintf("; %s:%d is moving to %v", p.Topic, p.Number, p.Replicas)
		if p.Leaderless {
			return move + ", but has no leader"
		}
		for _, node := range p.Replicas {
			if broker, registered := c.broker(node); !registered || broker.Down {
				return fmt.Sprintf("%s, but node %d is down: start it, or cancel the reassignment", move, node)
			}
		}
		text = cmp.Or(text, move)
	}
	return text
}

func (c *Cluster) moving() (count int) {
	for _, p := range c.Placement.Partitions {
		if p.Moving {
			count++
		}
	}
	return count
}
