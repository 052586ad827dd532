package quorum

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streambus/streambus/controller"
)

// Cluster bootstrap.
//
// The configuration lists the initial voters: by ID and address (controller.quorum.voters), or by address alone
// (controller.quorum.bootstrap.servers, if it includes this node's own address). There is no formatting step, so the
// nodes must learn each other's directory IDs. A node with a new Raft directory probes all listed nodes repeatedly. It
// writes the initial Raft configuration only after one pass in which every listed node has responded with:
//
//   - a new directory, because the cluster already exists otherwise;
//   - the same list, so that all nodes compute the same configuration and each may write it independently;
//   - the same cluster ID, because whichever node leads first creates the cluster with its own.
//
// All listed nodes must respond. The configuration needs every directory ID, and a node that left out the absent ones
// could split the list into two clusters.
//
// If any listed node already has Raft state, this node starts Raft without members, votes for any candidate, and sends
// a join request (join.go). That covers a node that was slower than the others, one that crashed before it had written
// the configuration, and one whose disk was replaced.
//
// For example, nodes 1, 2 and 3 start with empty disks. Node 1 is the first to get all responses, and writes the
// configuration {1, 2, 3}. If node 2 probes it only afterwards, node 2 writes nothing. It can still vote for node 1,
// and then receives the same configuration from the leader.
//
// A node that lists no others bootstraps alone, unless an existing cluster has it as a member (split_guard.go).

const (
	probeInterval         = 100 * time.Millisecond // between two passes over the initial voters
	bootstrapLogInterval  = 10 * time.Second       // between two log lines about the missing voters
	bootstrapLogDelay     = time.Second            // before the first such line, because nodes that start together need a moment
	bootstrapProbeTimeout = 2 * time.Second        // for each round trip to an initial voter
	// restartProbeTimeout is short because the check is optional for a member, and a dead host must not delay its start.
	restartProbeTimeout = 300 * time.Millisecond
)

// bootstrapper determines the initial members of a new cluster.
type bootstrapper struct {
	q             *Quorum
	selfInServers bool // one of Options.Servers is an address of this node
}

// probeTarget is a node to probe, such as an initial voter from the configuration.
type probeTarget struct {
	id      int32 // -1 if only the address is known
	address string
}

// initialVoters returns the configured nodes that may bootstrap a cluster together. If there are none, this node
// bootstraps alone or joins a cluster.
func (f *bootstrapper) initialVoters() (out []probeTarget) {
	q := f.q
	for _, v := range q.options.Voters {
		out = append(out, probeTarget{v.NodeID, v.Address})
	}
	if len(out) == 0 && !q.options.Observer {
		for _, address := range q.options.Servers {
			out = append(out, probeTarget{-1, address})
		}
	}
	return out
}

// bootstrapState is the state that a node reports in a probe response, so that the initial voters can verify that they
// agree.
type bootstrapState struct {
	member    bool     // it has Raft state
	voterList string   // voterListHash of its initial voters, with a suffix after a restore or an import
	clusterID string   // the configured one; may be empty
	kafkaEnd  KafkaEnd // zero unless the node was imported from Kafka
}

// voterListHash identifies a list of initial voters, regardless of order. It uses the node IDs if they are known,
// because the nodes may be configured with different addresses for the same voter.
func voterListHash(voters []probeTarget) string {
	var names []string
	for _, f := range voters {
		if f.id >= 0 {
			names = append(names, strconv.Itoa(int(f.id)))
		} else {
			names = append(names, strings.ToLower(f.address))
		}
	}
	slices.Sort(names)
	digest := sha256.Sum256([]byte(strings.Join(names, ",")))
	return hex.EncodeToString(digest[:8])
}

// restoreSuffix identifies the restore point of a node that was restored from a backup, and is empty for any other
// node. As part of bootstrapState.voterList, it keeps a restored node from bootstrapping together with an empty one:
// the cluster would start empty if that node led first. It also separates nodes of different restore points.
func restoreSuffix(img *controller.Image) string {
	if img == nil {
		return ""
	}
	text := "-" + strconv.FormatInt(img.NextProducerID(), 36)
	// After an earlier restore, different restore points can have the same next producer ID.
	if t := img.Timeline(); t.Pending() && len(t.Ancestors) > 1 {
		text += "-" + t.Fork()
	}
	return text
}

// text encodes the state for a hello response.
func (f bootstrapState) text() string {
	state := "new"
	if f.member {
		state = "member"
	}
	if f.kafkaEnd != (KafkaEnd{}) {
		f.voterList += fmt.Sprintf("@%d.%d", f.kafkaEnd.Epoch, f.kafkaEnd.Offset)
	}
	return state + " " + f.voterList + " " + f.clusterID
}

// parseBootstrapState reverses text. It returns false for any other line.
func parseBootstrapState(text string) (f bootstrapState, ok bool) {
	state, tail, ok := strings.Cut(text, " ")
	if !ok {
		return f, false
	}
	f.member = state == "member"
	f.voterList, f.clusterID, ok = strings.Cut(tail, " ")
	if list, end, imported := strings.Cut(f.voterList, "@"); imported {
		_, err := fmt.Sscanf(end, "%d.%d", &f.kafkaEnd.Epoch, &f.kafkaEnd.Offset)
		f.voterList, ok = list, ok && err == nil
	}
	return f, ok
}

func (f *bootstrapper) state() bootstrapState {
	o := &f.q.options
	s := bootstrapState{member: f.q.hasRaftState(), voterList: voterListHash(f.initialVoters()), clusterID: o.ClusterID}
	if o.Imported != nil {
		s.voterList, s.kafkaEnd = s.voterList+"-kafka"+o.ImportDigest, *o.Imported
	} else {
		s.voterList += restoreSuffix(o.Restored)
	}
	return s
}

// hasRaftState reports whether this node's directory belongs to a quorum: it has Raft log entries or a snapshot. A term
// or a vote alone does not count, because a node that has waited to join has those too. A read error counts as state,
// so that the node does not bootstrap.
func (q *Quorum) hasRaftState() bool {
	last, _ := q.store.LastIndex() // never fails
	if last != 0 {
		return true
	}
	hasSnapshot, err := q.snapshots.exists()
	return hasSnapshot || err != nil
}

// initialMembers returns the Raft configuration for a new directory, waiting until all initial voters agree. If it
// returns none, this node must join a cluster that exists or that other nodes bootstrap.
func (f *bootstrapper) initialMembers(ctx context.Context) ([]raft.Server, error) {
	q := f.q
	self := raft.Server{Suffrage: raft.Voter, ID: q.id, Address: raft.ServerAddress(q.options.Advertise)}
	voters := f.initialVoters()
	if len(voters) == 0 && len(q.options.Join) == 0 {
		return []raft.Server{self}, nil
	}
	if len(q.options.Voters) == 0 && !f.selfInServers {
		return nil, nil
	}
	next := q.options.Env.Clock.Now().Add(bootstrapLogDelay)
	level := slog.LevelInfo // a few seconds between the starts of the nodes are normal
	for {
		servers, missing, err := f.evaluateProbes(voters, f.probe(voters))
		if err != nil || missing == "" {
			return servers, err
		}
		if now := q.options.Env.Clock.Now(); !now.Before(next) {
			next = now.Add(bootstrapLogInterval)
			q.options.Logger.Log(ctx, level, "waiting for all initial voters to bootstrap the cluster: "+missing,
				"named", addresses(voters), "help", f.help())
			level = slog.LevelWarn
			if report := q.options.OnBootstrapWait; report != nil {
				report()
			}
		}
		if err := q.sleep(ctx, probeInterval); err != nil {
			return nil, fmt.Errorf("%w while bootstrapping a cluster with %s: %s", err, addresses(voters), missing)
		}
	}
}

// fromBackup reports whether the initial metadata was restored from a backup.
func (o *Options) fromBackup() bool {
	return o.Restored != nil && o.Imported == nil
}

func (f *bootstrapper) help() string {
	if f.q.options.fromBackup() {
		return "restore the others with the same --timeline and --to as this node (streambus backup restore), and start them with the same voters"
	}
	if f.q.options.ImportDigest != "" {
		return "import all nodes from copies of the same --topics, --acls and --configs files, and start them with the same voters"
	}
	if len(f.q.options.Voters) > 0 {
		return "start the others with an empty data directory and the same controller.quorum.voters (--quorum)"
	}
	return "start the others with an empty data directory and the same controller.quorum.bootstrap.servers, or list them all as" +
		" id@host:port in controller.quorum.voters (--quorum); to join an existing cluster, list only its members (--join)"
}

func addresses(voters []probeTarget) string {
	var list []string
	for _, f := range voters {
		list = append(list, f.address)
	}
	return strings.Join(list, ",")
}

// sleep waits for d. It returns an error if ctx ends or the quorum closes first.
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

// probeResult is a node's hello response, or the error of its probe.
type probeResult struct {
	hello
	err error
}

// probe probes all targets concurrently, and returns the results in the same order. It fills in this node's own result
// without a connection.
func (f *bootstrapper) probe(targets []probeTarget) []probeResult {
	q := f.q
	results := make([]probeResult, len(targets))
	done := make(chan int)
	for i, n := range targets {
		go func() {
			if n.id == q.options.NodeID || n.address == q.options.Advertise {
				results[i].hello = q.hello("")
				results[i].Info = nodeInfo{features: controller.SupportedFeatures(), bootstrap: f.state(), hasBootstrap: true}
			} else {
				c, resp, err := q.stream.dialPeer(n.address, "", purposeProbe, bootstrapProbeTimeout)
				if err == nil {
					err = c.Close()
				}
				results[i] = probeResult{resp, err}
			}
			done <- i
		}()
	}
	for range targets {
		<-done
	}
	return results
}

// evaluateProbes evaluates one pass of probes. It has four possible results:
//
//   - servers is the initial configuration: all nodes agree.
//   - missing describes a node that is absent or disagrees. The operator can fix that on the other node, so the caller
//     keeps probing.
//   - err reports a rejected connection or a wrong list in this node's configuration.
//   - All results are zero: another node already belongs to a cluster, so this node must join.
func (f *bootstrapper) evaluateProbes(voters []probeTarget, results []probeResult) (servers []raft.Server, missing string, err error) {
	self, local := f.q.id, f.state()
	foundSelf, seen := false, map[raft.ServerID]string{}
	for i, n := range voters {
		a := results[i]
		id := raft.ServerID(a.serverID())
		other := a.Info.bootstrap
		node := fmt.Sprintf("node %d at %s", a.NodeID, n.address)
		switch {
		case errors.Is(a.err, errRejected):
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
		case other.clusterID == "" && local.clusterID != "" && f.q.options.fromBackup():
			missing = node + " was not restored from the backup"
		case other.clusterID != local.clusterID:
			missing = fmt.Sprintf("%s has %s, but this node has %s: all need the same CLUSTER_ID, or none", node, describeClusterID(other.clusterID), describeClusterID(local.clusterID))
		case other.voterList != local.voterList:
			missing = node + " has a different node list, was restored from a different backup, or only one of the two nodes was imported from Kafka"
		}
		seen[id] = n.address
		address := n.address
		if id == self {
			address = f.q.options.Advertise
			foundSelf = true
		}
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: id, Address: raft.ServerAddress(address)})
	}
	if missing == "" && !foundSelf {
		missing = "none of the addresses resolves to this node any more"
	}
	if missing != "" {
		return nil, missing, nil
	}
	slices.SortFunc(servers, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	return servers, "", nil
}

func describeClusterID(clusterID string) string {
	if clusterID == "" {
		return "no cluster id"
	}
	return "cluster id " + clusterID
}

// checkAddresses probes each configured address once, at startup. It returns an error if one belongs to another cluster
// than the data directory does: this node would continue in its own cluster, while the operator believes that it has
// joined the other. Nodes that do not respond are not checked.
//
// It also determines which entry of Options.Servers is this node. If the list has other nodes, it advertises that
// entry, because they know this node by it.
func (f *bootstrapper) checkAddresses() error {
	q := f.q
	list := q.seedAddresses()
	for _, address := range q.options.Servers {
		if !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	timeout := restartProbeTimeout
	if !q.hasRaftState() {
		timeout = bootstrapProbeTimeout
	}
	results := make([]probeResult, len(list))
	done := make(chan int)
	for i, address := range list {
		go func() {
			c, resp, err := q.stream.dialPeer(address, "", purposeProbe, timeout)
			if err == nil {
				_ = c.Close()
			}
			results[i] = probeResult{resp, err}
			done <- i
		}()
	}
	for range list {
		<-done
	}
	clusterID := q.hello("").ClusterID
	var errs []error
	var notified string // server ID of the one member that may have bootstrapped its own cluster (split_guard.go)
	for i, a := range results {
		switch {
		case errors.Is(a.err, errForeignRestore):
			return a.err
		case a.err == nil && a.serverID() == string(q.id):
			if !slices.Contains(q.options.Servers, list[i]) || f.selfInServers {
				continue
			}
			f.selfInServers = true
			if len(q.options.Servers) > 1 {
				q.options.Advertise, q.stream.advertise = list[i], list[i]
			}
		case clusterID != "" && a.ClusterID != "" && a.ClusterID != clusterID:
			mayStart, err := q.stream.splitGuard.notifyAtStart(list[i], a.hello)
			if mayStart && (notified == "" || notified == a.serverID()) {
				notified = a.serverID()
				continue
			}
			errs = append(errs, err, fmt.Errorf("%w: INCONSISTENT_CLUSTER_ID: this node belongs to cluster %s (from CLUSTER_ID or its data directory), but %s belongs to cluster %s",
				errRejected, clusterID, list[i], a.ClusterID))
		}
	}
	return errors.Join(errs...)
}
