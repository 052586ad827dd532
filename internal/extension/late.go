package extension

import "github.com/twmb/franz-go/pkg/kmsg"

// Any request between nodes may arrive late, after its retry, or twice. This file has the rule that makes each one safe, for all
// requests but those in table.go, whose rows have theirs in the field Late. A test fails for a request without a rule.
// Name what a rule does not cover. README.md explains tokens, arrival windows and relayed requests.

// Rule says what a late or repeated copy of some requests can do.
type Rule[Name any] struct {
	Requests []Name
	Late     string
}

const (
	readOnly      = "Changes nothing."
	refreshesKeys = "Fetches the current signing keys again."
	fromClient    = "Comes from a client, so it is at most relayed."
)

// KafkaRules covers every API that a broker serves, because a gateway or the admin API can send any of them to another node.
var KafkaRules = []Rule[kmsg.Key]{
	{
		[]kmsg.Key{kmsg.WriteTxnMarkers},
		"Needs a current producer epoch and coordinator epoch. Under transaction version 1, it also needs the transaction's token. " +
			"An operator's abort has none.",
	},
	{
		[]kmsg.Key{kmsg.AddPartitionsToTxn},
		"From a broker: adding needs the producer epoch, which every transaction of version 2 raises. Verifying changes only a token, " +
			"and a marker cancels the verifications of its transaction. From a client: relayed.",
	},
	{
		[]kmsg.Key{kmsg.Fetch},
		"A follower's positions count only in its leader epoch and broker epoch, and an incremental fetch needs its session epoch. " +
			"A full fetch from before a repair of the replica, in the same epochs, overstates its position until its next fetch.",
	},
	{
		[]kmsg.Key{kmsg.Produce},
		"Sequence numbers reject a copy of an idempotent producer's batch, and the coordinator verifies a transaction's first batch. " +
			"A reference to a WAL object needs a current upload epoch. Other records, including dead letters, may be appended twice.",
	},
	{
		[]kmsg.Key{kmsg.InitializeShareGroupState, kmsg.DeleteShareGroupState},
		"Rejected if the share partition has changed since the sender read its summary, just before the attempt.",
	},
	{
		[]kmsg.Key{kmsg.WriteShareGroupState, kmsg.ReadShareGroupState},
		"Needs a current leader epoch, and a write also the state epoch. Delivery states and the start offset only advance. " +
			"State epochs start again if the group is deleted and created again.",
	},
	{
		[]kmsg.Key{
			kmsg.JoinGroup, kmsg.SyncGroup, kmsg.Heartbeat, kmsg.LeaveGroup, kmsg.ConsumerGroupHeartbeat, kmsg.ShareGroupHeartbeat,
			kmsg.StreamsGroupHeartbeat, kmsg.StreamsGroupTopologyDescriptionUpdate, kmsg.OffsetCommit, kmsg.ShareFetch, kmsg.ShareAcknowledge,
			kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit,
		},
		"Relayed. Kafka's member ids, generations, session epochs and producer epochs apply.",
	},
	{
		[]kmsg.Key{
			kmsg.DeleteRecords, kmsg.DeleteGroups, kmsg.OffsetDelete, kmsg.AlterShareGroupOffsets, kmsg.DeleteShareGroupOffsets,
			kmsg.InitProducerID, kmsg.EndTxn,
		},
		"Relayed, with an arrival window.",
	},
	{
		[]kmsg.Key{kmsg.AlterReplicaLogDirs, kmsg.GetTelemetrySubscriptions, kmsg.PushTelemetry},
		"Relayed, without a condition.",
	},
	{
		[]kmsg.Key{
			kmsg.CreateTopics, kmsg.DeleteTopics, kmsg.CreatePartitions, kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs, kmsg.ElectLeaders,
			kmsg.AlterPartitionAssignments, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterClientQuotas, kmsg.AlterUserSCRAMCredentials,
			kmsg.CreateDelegationToken, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken, kmsg.UpdateFeatures, kmsg.UnregisterBroker,
			kmsg.UnregisterController, kmsg.AddRaftVoter, kmsg.RemoveRaftVoter,
		},
		"The receiving broker, or gateway, submits a controller command. From the admin API, the request is first " +
			"relayed.",
	},
	{
		[]kmsg.Key{kmsg.Metadata, kmsg.FindCoordinator},
		"Can at most create a missing topic automatically.",
	},
	{
		[]kmsg.Key{
			kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.OffsetFetch,
			kmsg.DescribeGroups, kmsg.ListGroups, kmsg.ConsumerGroupDescribe, kmsg.ShareGroupDescribe, kmsg.StreamsGroupDescribe,
			kmsg.DescribeShareGroupOffsets, kmsg.ReadShareGroupStateSummary, kmsg.DescribeACLs, kmsg.DescribeConfigs, kmsg.ListConfigResources,
			kmsg.DescribeLogDirs, kmsg.DescribeDelegationToken, kmsg.ListPartitionReassignments, kmsg.DescribeClientQuotas,
			kmsg.DescribeUserSCRAMCredentials, kmsg.DescribeQuorum, kmsg.DescribeCluster, kmsg.DescribeProducers, kmsg.DescribeTransactions,
			kmsg.ListTransactions, kmsg.DescribeTopicPartitions,
		},
		"Changes nothing beyond its connection.",
	},
}

// CommandRules covers the commands of package controller, by the names of their types. The arrival window applies to all of them
// (controller/quorum/late_commands.go), so a rule names what applies in addition.
var CommandRules = []Rule[string]{
	{
		[]string{
			"CreateTopics", "DeleteTopics", "CreatePartitions", "ChangeConfigs", "ElectLeaders", "AlterReassignments", "CreateACLs", "DeleteACLs",
			"AlterScramCredentials", "CreateToken", "RenewToken", "ExpireToken", "AlterQuotas", "UpdateFeatures", "UnregisterBroker",
			"BindIcebergTable", "EndGrowth",
		},
		"Only the arrival window.",
	},
	{[]string{"AlterQuorum"}, "The arrival window. Changes that are already on the controller run one at a time, in any order."},
	{[]string{"RegisterBroker"}, "The same incarnation keeps its broker epoch."},
	{
		[]string{"BrokerHeartbeat"},
		"Needs the broker epoch. One that only renews a session is exempt from the arrival window, but not from its deadline.",
	},
	{[]string{"DismissLosses"}, "Needs the time of each record."},
	{[]string{"UnfenceBroker", "FenceBroker", "ReplicasCorrupted", "ReportSlowReplicas", "ReportOfflineReplicas"}, "Needs the broker epoch."},
	{[]string{"UpdateClaims"}, "Needs the broker epoch, and each partition's leader epoch. A broker sends one at a time."},
	{[]string{"ReportLogs"}, "Needs the broker epoch, and each partition's leader epoch."},
	{[]string{"AlterPartition"}, "Needs the broker epoch, the leader epoch and the partition epoch."},
	{[]string{"AllocateProducerIDs"}, "Needs the broker epoch. A copy wastes a block of ids."},
	{[]string{"AlterLink"}, "Needs the link's version."},
	{[]string{"MirrorTopics"}, "Needs a following link."},
	{[]string{"SwapWriterToken", "SwapWarehouseToken", "SwapIcebergState", "AdvanceUploadEpoch"}, "Needs the value that it replaces."},
	{[]string{"BindStore", "BindWarehouse"}, "Sets a flag that is already set."},
	{[]string{"AddCatalogKey"}, "Adds the same key again, with the same expiry."},
	{[]string{"PreviewUncleanElections"}, readOnly},
	{[]string{"CreateCluster", "TakeOver", "SetPendingRole"}, "Never leaves the active controller."},
}

// QuorumRules covers the requests and notifications in controller/quorum/frame.go, by the names of their constants.
var QuorumRules = []Rule[string]{
	{[]string{"reqTimedCommand"}, "Carries a controller command."},
	{
		[]string{"reqJoin", "reqJoinOrFollow"},
		"Changes no member's role, and replaces no address or directory whose holder responds. It can add a removed node again.",
	},
	{[]string{"notifyAddress", "notifyIndex"}, "Describes only its own connection."},
	{[]string{"reqDescribe", "reqStatus", "reqPing", "reqChecksum"}, readOnly},
}

// LinkRules covers the operations of the call Link, by their names in migration/link/requests.go.
var LinkRules = []Rule[string]{
	{
		[]string{"commit", "commit-shares"},
		"Changes only offsets in the link's mirrors, and is rejected after a later request of the same node. A copy from a node " +
			"that no longer copies offsets can rewind them for up to 10 minutes.",
	},
	{[]string{"limit"}, "Applies only while the link is promoting, and only lowers offsets to log ends."},
	{[]string{"prune"}, "Applies only while the link is following, and reads the source's current offsets."},
	{[]string{"keep"}, "Skips the batches that the partition already has."},
	{[]string{"release", "hand-over"}, "Needs the link's version of the hold."},
	{[]string{"hold"}, "Needs a leading link. A copy pauses writes until its hold expires."},
	{[]string{"pair"}, "Needs the same peer cluster, and checks that cluster's current state."},
	{[]string{"back"}, "Comes from a client. A copy stores nothing without the link's version."},
	{[]string{"back-marks"}, "Replaces a mark only in the version that the caller has read."},
	{[]string{"back-positions"}, "Changes only which offsets a leader can translate without counting."},
	{[]string{"back-abort"}, "Applies only while the cluster rejects writes for `link back`."},
	{[]string{"back-report", "back-probe"}, readOnly},
	{[]string{"describe", "peer", "report", "clients", "settle"}, readOnly},
	{[]string{"create", "alter", "switch", "promote", "recopy", "save", "delete", "users", "back-copy"}, fromClient},
}
