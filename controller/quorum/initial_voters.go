package quorum

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// Cluster bootstrap.
//
// The configuration lists the initial voters: by id and address (controller.quorum.voters), or by address alone
// (controller.quorum.bootstrap.servers with this node's own address in it). A node whose raft directory is new polls all of them for their
// identity. It writes the first configuration of raft only after one round in which every named node answered that its directory is new
// too, that it was given the same list, and the same cluster id. All compute the same configuration, so each may write it independently. No
// node bootstraps a cluster with fewer nodes than its list has: two halves of a list could otherwise become two clusters.
//
// If any named node is in a quorum already, the cluster exists. This node starts raft without members, votes for any candidate, and asks to
// be added (join.go). That is the case of a node that was slower than the others, of one that crashed before it had written the
// configuration, and of one whose disk was replaced.

const (
	probeInterval        = 100 * time.Millisecond // between two rounds of questions
	foundingLogInterval  = 10 * time.Second       // between two log lines about what a founder waits for
	foundingLogDelay     = time.Second            // before the first of them: nodes that are started together need a moment
	foundingProbeTimeout = 2 * time.Second        // for each round trip to a named node
	// restartProbeTimeout is short because the check is optional for a member, and a dead host must not delay its start.
	restartProbeTimeout = 300 * time.Millisecond
)

// founding gives a new cluster its first members.
type founding struct {
	q      *Quorum
	inList bool // one of options.Servers leads to this node
}

// founder is a node that the configuration names as one of the first members.
type founder struct {
	id      int32 // -1: only its address is known
	address string
}

// named returns the nodes that found a cluster together, this one included. If there are none, this node founds a cluster alone, or joins
// one.
func (f *founding) named() (out []founder) {
	q := f.q
	for _, v := range q.options.Voters {
		out = append(out, founder{v.NodeID, v.Address})
	}
	if len(out) == 0 && !q.options.Observer {
		for _, address := range q.options.Servers {
			out = append(out, founder{-1, address})
		}
	}
	return out
}

// foundingState is what a node says of itself to one that would found a cluster with it.
type foundingState struct {
	member    bool     // its directory is in a quorum
	list      string   // of the nodes that it would found a cluster with; see listOf
	clusterID string   // that it was given, empty if none
	kafkaEnd  KafkaEnd // zero unless it was imported
}

// listOf identifies a list of founders. Addresses of voters may differ from node to node, their ids may not.
func listOf(named []founder) string {
	var names []string
	for _, f := range named {
		if f.id >= 0 {
			names = append(names, strconv.Itoa(int(f.id)))
		} else {
			names = append(names, strings.ToLower(f.address))
		}
	}
	slices.Sort(names)
	sum := sha256.Sum256([]byte(strings.Join(names, ",")))
	return hex.EncodeToString(sum[:8])
}

// restoredAs tells nodes apart that were restored from a backup and others, which must not found a cluster together: it would begin empty if one of
// those led first. Nor must nodes of different restore points.
func restoredAs(img *controller.Image) string {
	if img == nil {
		return ""
	}
	text := "-" + strconv.FormatInt(img.NextProducerID(), 36)
	if t := img.Timeline(); t.Pending() && len(t.Ancestors) > 1 { // after an earlier restore, different points can have the same producer ids
		text += "-" + t.Fork()
	}
	return text
}

// text is how a hello carries it.
func (f foundingState) text() string {
	state := "new"
	if f.member {
		state = "member"
	}
	if f.kafkaEnd != (KafkaEnd{}) {
		f.list += fmt.Sprintf("@%d.%d", f.kafkaEnd.Epoch, f.kafkaEnd.Offset)
	}
	return state + " " + f.list + " " + f.clusterID
}

// parseFounding reads what a hello carried; not ok if it came from a version that says nothing.
func parseFounding(text string) (f foundingState, ok bool) {
	state, rest, ok := strings.Cut(text, " ")
	if !ok {
		return f, false
	}
	f.member = state == "member"
	f.list, f.clusterID, ok = strings.Cut(rest, " ")
	if list, end, imported := strings.Cut(f.list, "@"); imported {
		_, err := fmt.Sscanf(end, "%d.%d", &f.kafkaEnd.Epoch, &f.kafkaEnd.Offset)
		f.list, ok = list, ok && err == nil
	}
	return f, ok
}

func (f *founding) state() foundingState {
	o := &f.q.options
	s := foundingState{member: f.q.member(), list: listOf(f.named()), clusterID: o.ClusterID}
	if o.Imported != nil {
		s.list, s.kafkaEnd = s.list+"-kafka", *o.Imported
	} else {
		s.list += restoredAs(o.Restored)
	}
	return s
}

// member returns true if this node's directory is in a quorum: it has entries of raft's log, or a snapshot. A term or a vote alone
// are not enough: a node that waited to join has those too.
func (q *Quorum) member() bool {
	last, _ := q.store.LastIndex() // it has no error
	if last != 0 {
		return true
	}
	any, err := q.snapshots.any()
	return any || err != nil
}

// firstMembers returns the members that a new directory starts with. If it returns none, this node joins a cluster that exists or that
// others found.
func (f *founding) firstMembers(ctx context.Context) ([]raft.Server, error) {
	q := f.q
	self := raft.Server{Suffrage: raft.Voter, ID: q.id, Address: raft.ServerAddress(q.options.Advertise)}
	named := f.named()
	if len(named) == 0 && len(q.options.Join) == 0 {
		return []raft.Server{self}, nil
	}
	if len(q.options.Voters) == 0 && !f.inList {
		return nil, nil
	}
	next := q.options.Env.Clock.Now().Add(foundingLogDelay)
	for {
		servers, missing, err := f.agree(named, f.probe(named))
		if err != nil || missing == "" {
			return servers, err
		}
		if now := q.options.Env.Clock.Now(); !now.Before(next) {
			next = now.Add(foundingLogInterval)
			q.options.Logger.Warn("waiting for all initial voters to bootstrap the cluster: "+missing,
				"named", addresses(named), "help", f.help())
			if report := q.options.OnBootstrapWait; report != nil {
				report()
			}
		}
		if err := q.sleep(ctx, probeInterval); err != nil {
			return nil, fmt.Errorf("%w while bootstrapping a cluster with %s: %s", err, addresses(named), missing)
		}
	}
}

func (f *founding) help() string {
	if len(f.q.options.Voters) > 0 {
		return "start the others with an empty data directory and the same controller.quorum.voters (--quorum)"
	}
	return "start the others with an empty data directory and the same controller.quorum.bootstrap.servers, or list them all as" +
		" id@host:port in controller.quorum.voters (--quorum); to join an existing cluster, list only its members (--join)"
}

func addresses(named []founder) string {
	var list []string
	for _, f := range named {
		list = append(list, f.address)
	}
	return strings.Join(list, ",")
}

// wait pauses, unless ctx ends or the quorum is closed.
func (q *Quorum) sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-q.closing:
		return errClosed
	}
}

// probed is what one named node answered.
type probed struct {
	hello
	err error
}

// probe asks all of them at once who they are.
func (f *founding) probe(named []founder) []probed {
	q := f.q
	answers := make([]probed, len(named))
	done := make(chan int)
	for i, n := range named {
		go func() {
			if n.id == q.options.NodeID || n.address == q.options.Advertise {
				answers[i].hello = q.hello("")
				answers[i].Info = nodeInfo{features: controller.SupportedFeatures(), founding: f.state(), hasFounding: true}
			} else {
				c, answer, err := q.stream.call(n.address, "", purposeProbe, foundingProbeTimeout)
				if err == nil {
					err = c.Close()
				}
				answers[i] = probed{answer, err}
			}
			done <- i
		}()
	}
	for range named {
		<-done
	}
	return answers
}

// agree decides by one round of answers. It returns the first members, or what is missing, or neither if this node has to join.
func (f *founding) agree(named []founder, answers []probed) (servers []raft.Server, missing string, err error) {
	self, mine := f.q.id, f.state()
	found, seen := false, map[raft.ServerID]string{}
	for i, n := range named {
		a := answers[i]
		id := raft.ServerID(a.serverID())
		other, told := a.Info.founding, a.Info.hasFounding
		who := fmt.Sprintf("node %d at %s", a.NodeID, n.address)
		switch {
		case errors.Is(a.err, errRefused):
			return nil, "", fmt.Errorf("initial voter %s: %w", n.address, a.err)
		case a.err != nil:
			missing = fmt.Sprintf("no response from %s (%v)", n.address, a.err)
			continue
		case n.id >= 0 && a.NodeID != n.id:
			return nil, "", fmt.Errorf("%s is node %d, not %d", n.address, a.NodeID, n.id)
		case id != self && (other.member || a.ClusterID != ""):
			return nil, "", nil
		case seen[id] != "":
			return nil, "", fmt.Errorf("%s and %s both resolve to node %d: list each node once", seen[id], n.address, a.NodeID)
		case told && other.clusterID != mine.clusterID:
			missing = fmt.Sprintf("%s has %s, but this node has %s: all need the same CLUSTER_ID, or none", who, orNone(other.clusterID), orNone(mine.clusterID))
		case told && other.list != mine.list:
			missing = who + " has a different node list, was restored from a different backup, or only one of the two nodes was imported from Kafka"
		case !told && n.id < 0:
			missing = who + " runs a version that needs controller.quorum.voters"
		}
		seen[id] = n.address
		address := n.address
		if id == self {
			address = f.q.options.Advertise
			found = true
		}
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: id, Address: raft.ServerAddress(address)})
	}
	if missing == "" && !found {
		missing = "none of the addresses resolves to this node any more"
	}
	if missing != "" {
		return nil, missing, nil
	}
	slices.SortFunc(servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	return servers, "", nil
}

func orNone(clusterID string) string {
	if clusterID == "" {
		return "no cluster id"
	}
	return "cluster id " + clusterID
}

// checkAddresses probes all addresses that this node was given, once. It returns an error if one belongs to another cluster than the data
// directory: this node would continue in its own cluster, while its operator believes that it is in the other. It can't check nodes that
// don't answer. It also finds out which address of the list is this node's own, because the other nodes know it by that address.
func (f *founding) checkAddresses() error {
	q := f.q
	list := q.others()
	for _, address := range q.options.Servers {
		if !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	timeout := restartProbeTimeout
	if !q.member() {
		timeout = foundingProbeTimeout
	}
	answers := make([]probed, len(list))
	done := make(chan int)
	for i, address := range list {
		go func() {
			c, answer, err := q.stream.call(address, "", purposeProbe, timeout)
			if err == nil {
				_ = c.Close()
			}
			answers[i] = probed{answer, err}
			done <- i
		}()
	}
	for range list {
		<-done
	}
	mine := q.hello("").ClusterID
	var errs []error
	var claimed string // the server id of a member that has bootstrapped its own cluster
	for i, a := range answers {
		switch {
		case errors.Is(a.err, errForeignRestore):
			return a.err
		case a.err == nil && a.serverID() == string(q.id):
			if !slices.Contains(q.options.Servers, list[i]) || f.inList {
				continue
			}
			f.inList = true
			if len(q.options.Servers) > 1 {
				q.options.Advertise, q.stream.advertise = list[i], list[i]
			}
		case mine != "" && a.ClusterID != "" && a.ClusterID != mine:
			dispensable, err := q.stream.claims.claimAtStart(list[i], a.hello)
			if dispensable && (claimed == "" || claimed == a.serverID()) {
				claimed = a.serverID()
				continue
			}
			errs = append(errs, err, fmt.Errorf("%w: INCONSISTENT_CLUSTER_ID: this node belongs to cluster %s (from CLUSTER_ID or its data directory), but %s belongs to cluster %s",
				errRefused, mine, list[i], a.ClusterID))
		}
	}
	return errors.Join(errs...)
}
