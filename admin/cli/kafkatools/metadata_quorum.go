package kafkatools

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

func quorumTool() *tool {
	describe := []string{"describe"}
	remove := []string{"remove-controller"}
	return &tool{
		name: "kafka-metadata-quorum", class: "org.apache.kafka.tools.MetadataQuorumCommand", short: "describe the metadata quorum; add and remove voters",
		example:  "--bootstrap-server 127.0.0.1:9092 describe --status",
		about:    "kafka-metadata-quorum [OPTION]... describe|add-controller|remove-controller [OPTION]...",
		commands: []string{"describe", "add-controller", "remove-controller"},
		options: []option{
			bootstrapOption, controllerOption,
			{name: "command-config", value: "file", text: commandConfig.text + " For add-controller, also the configuration of the new controller."},
			{name: "status", with: describe, text: "describe: a summary."},
			{name: "replication", with: describe, text: "describe: the state of each replica."},
			{name: "human-readable", with: describe, text: "With --replication: relative times."},
			{name: "controller-id", aliases: []string{"i"}, with: remove, value: "id", text: "remove-controller: the node ID."},
			{name: "controller-directory-id", aliases: []string{"d"}, with: remove, value: "id", text: "remove-controller: the directory ID."},
			{name: "unregister", unsupported: "run kafka-cluster unregister-controller afterwards"},
			{name: "dry-run", with: []string{"add-controller", "remove-controller"}, text: "Only print the change."},
		},
		run: runQuorum, fail: failTerse,
	}
}

func runQuorum(c *call) error {
	switch err := c.requireBootstrap(); {
	case err != nil:
		return err
	case c.has("add-controller"):
		return c.withAdmin("addRaftVoter", addController)
	case c.has("remove-controller"):
		return c.withAdmin("removeRaftVoter", removeController)
	case c.count("status", "replication") == 2:
		return terse("Only one of --status or --replication should be specified with describe sub-command")
	case c.count("status", "replication") == 0:
		return terse("One of --status or --replication must be specified with describe sub-command")
	case c.has("status") && c.has("human-readable"):
		return terse("The option --human-readable is only supported along with --replication")
	}
	return c.withAdmin("describeMetadataQuorum", describeQuorum)
}

type quorumReplica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

type quorumState struct {
	kmsg.DescribeQuorumResponseTopicPartition
	leader quorumReplica
	nodes  []kmsg.DescribeQuorumResponseNode
}

func describeQuorum(a *admin) error {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: 0}}}}
	resp, err := req.RequestWith(a.ctx, a)
	if err != nil {
		return err
	}
	if err := responseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return fmt.Errorf("__cluster_metadata-0: %w", errNoResult)
	}
	p := resp.Topics[0].Partitions[0]
	if err := responseError(p.ErrorCode, p.ErrorMessage); err != nil {
		return err
	}
	leader := slices.IndexFunc(p.CurrentVoters, func(r quorumReplica) bool { return r.ReplicaID == p.LeaderID })
	if leader < 0 {
		return terse("The metadata quorum has no leader.")
	}
	q := &quorumState{p, p.CurrentVoters[leader], resp.Nodes}
	if a.has("replication") {
		q.printReplication(a.Out, a.has("human-readable"))
		return nil
	}
	cluster, err := describeCluster(a.ctx, a, a.target.Controllers, false)
	if err == nil {
		q.printStatus(a.Out, cluster.ClusterID)
	}
	return err
}

func (q *quorumState) printStatus(w io.Writer, clusterID string) {
	slowest := slices.MinFunc(q.CurrentVoters, func(a, b quorumReplica) int { return cmp.Compare(a.LogEndOffset, b.LogEndOffset) })
	lagTime := q.leader.LastCaughtUpTimestamp - slowest.LastCaughtUpTimestamp
	if slowest.ReplicaID != q.LeaderID && min(q.leader.LastCaughtUpTimestamp, slowest.LastCaughtUpTimestamp) < 0 {
		lagTime = -1
	}
	line := func(name string, value any) { fmt.Fprintf(w, "%-24s%v\n", name+":", value) }
	line("ClusterId", operations.EscapeControl(clusterID))
	line("LeaderId", q.LeaderID)
	line("LeaderEpoch", q.LeaderEpoch)
	line("HighWatermark", q.HighWatermark)
	line("MaxFollowerLag", q.leader.LogEndOffset-slowest.LogEndOffset)
	line("MaxFollowerLagTimeMs", lagTime)
	line("CurrentVoters", q.replicaList(q.CurrentVoters))
	line("CurrentObservers", q.replicaList(q.Observers))
}

func (q *quorumState) replicaList(replicas []quorumReplica) string {
	endpoints := map[int32][]string{}
	for _, node := range q.nodes {
		for _, l := range node.Listeners {
			endpoints[node.NodeID] = append(endpoints[node.NodeID], strconv.Quote(endpointText(l.Name, l.Host, l.Port)))
		}
	}
	var items []string
	for _, r := range replicas {
		item := fmt.Sprintf(`{"id": %d`, r.ReplicaID)
		if r.ReplicaDirectoryID != [16]byte{} {
			item += fmt.Sprintf(`, "directoryId": "%v"`, kafkaproto.TopicID(r.ReplicaDirectoryID))
		}
		if list := endpoints[r.ReplicaID]; len(list) > 0 {
			item += `, "endpoints": [` + join(list, ", ") + "]"
		}
		items = append(items, item+"}")
	}
	return "[" + join(items, ", ") + "]"
}

func endpointText(name, host string, port uint16) string {
	return name + "://" + net.JoinHostPort(host, fmt.Sprint(port))
}

func (q *quorumState) printReplication(w io.Writer, relative bool) {
	when := func(millis int64) any {
		if relative && millis >= 0 {
			return fmt.Sprintf("%d ms ago", time.Now().UnixMilli()-millis)
		}
		return millis
	}
	rows := [][]any{{"NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"}}
	add := func(r quorumReplica, status string) {
		rows = append(rows, []any{
			r.ReplicaID, kafkaproto.TopicID(r.ReplicaDirectoryID), r.LogEndOffset, q.leader.LogEndOffset - r.LogEndOffset,
			when(r.LastFetchTimestamp), when(r.LastCaughtUpTimestamp), status,
		})
	}
	add(q.leader, "Leader")
	for _, r := range q.CurrentVoters {
		if r.ReplicaID != q.LeaderID {
			add(r, "Follower")
		}
	}
	for _, r := range q.Observers {
		add(r, "Observer")
	}
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], len(fmt.Sprint(cell)))
		}
	}
	for _, row := range rows {
		for i, cell := range row {
			fmt.Fprintf(w, "%-*v\t", widths[i], cell)
		}
		fmt.Fprintln(w)
	}
}
