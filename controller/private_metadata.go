package controller

import (
	"math"
	"strconv"

	"github.com/streambus/streambus/kafkaproto"
)

// Private metadata is controller state that is stored as configs of resource kinds that client requests cannot access.
// Every release replays such configs and keeps them in its snapshots, so a new kind needs no new level of
// streambus.version.
//
// This file declares all of it: the kinds, their typed fields, and the rules for each kind on a restore and on a topic
// deletion. The rules only produce ordinary ConfigChanged events. Replay does not run them, so nodes of different
// releases compute the same image. docs/format/events.md lists the stored text.

// The private kinds. Their numbers are stored.
const (
	// OriginConfig is the kind of the resource in which a cluster that was imported from Apache Kafka keeps Kafka's last metadata
	// (kafkaimport.WithOrigin). Requests can neither read nor change it.
	OriginConfig       ConfigKind = 110
	lostReplicasConfig ConfigKind = 111
	recoveryConfig     ConfigKind = 112
	// PendingRolesConfig is the kind of the records of SetPendingRole. The resource has no name, and its keys are node IDs.
	PendingRolesConfig    ConfigKind = 113
	deletedTopicsConfig   ConfigKind = 114
	replicaMarksConfig    ConfigKind = 115
	ackClaimsConfig       ConfigKind = 116
	writerTokenConfig     ConfigKind = 117
	growingConfig         ConfigKind = 118
	restoreConfig         ConfigKind = 119
	timelineConfig        ConfigKind = 120
	slowReplicasConfig    ConfigKind = 123
	disklessConfig        ConfigKind = 124
	catalogKeysConfig     ConfigKind = 125
	offlineReplicasConfig ConfigKind = 126
	possibleLossConfig    ConfigKind = 127
)

// privateKind is an entry of privateKinds. All fields are required.
type privateKind struct {
	kind   ConfigKind
	fields []anyField
	// onRestore returns the changes for Image.Restored: a full restore, a metadata-only restore or a forced quorum recovery.
	onRestore func(restoreInput) []Event
	// onTopicDeletion returns the events that follow a TopicDeleted. A mirror may later reuse the topic's ID.
	onTopicDeletion func(deletionInput) []Event
}

// privateKinds has a row for each private kind. The rules run in this order.
var privateKinds = []privateKind{
	{
		kind:            OriginConfig,
		fields:          []anyField{originField},
		onRestore:       restoreOrigin,
		onTopicDeletion: keepOnDeletion, // a rollback compares the origin with the current topics
	},
	{
		kind:            lostReplicasConfig,
		fields:          []anyField{lostReplicaField},
		onRestore:       restoreLostReplicas,
		onTopicDeletion: dropReplicaRecords,
	},
	{
		kind:            recoveryConfig,
		fields:          []anyField{recoveryIDField, recoveredAtField, fencedVoterField},
		onRestore:       keepOnRestore, // removed voters must stay fenced, and the next recovery ID derives from this one
		onTopicDeletion: keepOnDeletion,
	},
	{
		kind:            PendingRolesConfig,
		fields:          []anyField{pendingRoleField},
		onRestore:       dropOnRestore, // they belong to the lost quorum
		onTopicDeletion: keepOnDeletion,
	},
	{
		kind:            replicaMarksConfig,
		fields:          []anyField{replicaMarkField},
		onRestore:       dropOnFullRestore,
		onTopicDeletion: dropReplicaRecords,
	},
	{
		kind:            ackClaimsConfig,
		fields:          []anyField{ackClaimField},
		onRestore:       dropOnFullRestore,
		onTopicDeletion: dropReplicaRecords,
	},
	{
		kind:            slowReplicasConfig,
		fields:          []anyField{slowReplicaField},
		onRestore:       dropOnFullRestore,
		onTopicDeletion: dropReplicaRecords,
	},
	{
		kind:            offlineReplicasConfig,
		fields:          []anyField{offlineReplicaField},
		onRestore:       dropOnRestore, // every broker registers and reports again
		onTopicDeletion: dropReplicaRecords,
	},
	{
		kind: writerTokenConfig,
		fields: []anyField{
			tokenSequenceField, tokenIDField, tokenReplacesField, tokenIssuedField, tokenRecoveredField,
			historyLatestField, historySinceField, historyBranchField,
		},
		onRestore:       restoreWriterTokens,
		onTopicDeletion: keepOnDeletion,
	},
	{
		kind:            growingConfig,
		fields:          []anyField{growingField},
		onRestore:       keepOnRestore,
		onTopicDeletion: dropTopicResource,
	},
	{
		kind:            restoreConfig,
		fields:          []anyField{restoreIDField},
		onRestore:       keepOnRestore, // after a full restore, createCluster replaces it with a random ID
		onTopicDeletion: keepOnDeletion,
	},
	{
		kind: timelineConfig,
		fields: []anyField{
			timelineIDField, ancestorsField, forkedAtField, inheritsField, storeBoundField,
			warehouseBoundField, generationField, icebergTableField, icebergStateField, uncleanEpochField,
		},
		onRestore:       restoreTimeline,
		onTopicDeletion: dropTopicResource,
	},
	{
		kind:            deletedTopicsConfig,
		fields:          []anyField{deletedTopicField, nextSlotField},
		onRestore:       dropOnRestore, // a later mirror, which the image lacks, may have reused an ID
		onTopicDeletion: recordDeletion,
	},
	{
		kind:            disklessConfig,
		fields:          []anyField{uploadEpochField, unreferencedField, unreferencedAtField, deletableField, uncleanAtField, disabledInField},
		onRestore:       keepOnRestore, // nothing is deleted without new reports from the replicas
		onTopicDeletion: dropTopicResource,
	},
	{
		kind:            catalogKeysConfig,
		fields:          []anyField{catalogKeyField, catalogKeyExpiresField},
		onRestore:       dropOnRestore, // the image may have credentials that were revoked later
		onTopicDeletion: keepOnDeletion,
	},
	{
		kind:            possibleLossConfig,
		fields:          []anyField{possibleLossField, storedLossField},
		onRestore:       dropOnFullRestore,
		onTopicDeletion: dropTopicResource,
	},
}

// The private fields. The last argument of newField is the value to use if the stored text does not parse, which only a
// bug or a later release can cause. Replay must not reject such text, because older nodes accept it, so each field
// specifies a fallback that cannot lose records. A textField accepts any text.
var (
	// Package kafkaimport encodes and checks this snapshot.
	originField = textField(OriginConfig, "metadata")

	// The resource of these five is brokerResource, and the key is replicaKey.
	//
	// An invalid record makes no replica eligible again, but elections still prefer the other replicas (Image.replicaEmpty).
	lostReplicaField = newField(lostReplicasConfig, "", lostReplicaCodec, lostReplica{invalid: true})
	// Ignoring an unknown mark could elect an unproven replica. It is read as markUnclean, so the replica leads only
	// after a log comparison.
	replicaMarkField = newField(replicaMarksConfig, "", replicaMarkCodec, markUnclean)
	// An invalid claim makes elections wait, and withdraws no report.
	ackClaimField = newField(ackClaimsConfig, "", ackClaimCodec, ackClaim{scope: scopePart, log: logSuspect, assumed: true})
	// A slow mark is only a preference, so an invalid one is ignored. The broker's next report replaces it.
	slowReplicaField = newField(slowReplicasConfig, "", slowReplicaCodec, slowReplica{})
	// The value is the broker epoch in which the replica is offline. No broker has epoch 0.
	offlineReplicaField = newField(offlineReplicasConfig, "", uintCodec(10), 0)

	recoveryIDField = textField(recoveryConfig, "id")
	// With time 0, unreferenced objects are deleted after the usual delay. The same holds for uncleanAtField.
	recoveredAtField = newField(recoveryConfig, "at", timestampCodec, 0)
	// The resource is fencedVoters, the key is a Raft server ID, and the value is the ID of the recovery that removed
	// that voter.
	fencedVoterField = textField(recoveryConfig, "")

	// The key is a node ID. An unknown role is returned unchanged: the quorum promotes no node for it, and deletes the
	// record.
	pendingRoleField = newField(PendingRolesConfig, "", textCodec[QuorumRole](), NoRole)

	// The resource is storeToken or warehouseToken.
	//
	// With sequence number 0, the store's earlier tokens look like a clone's, so the cluster stops writing rather than overwrite objects.
	tokenSequenceField = newField(writerTokenConfig, "sequence", uintCodec(10), 0)
	tokenIDField       = textField(writerTokenConfig, "id")
	tokenReplacesField = textField(writerTokenConfig, "replaces")
	// The time does not affect ownership. It becomes the forkedAtField of a fork.
	tokenIssuedField = newField(writerTokenConfig, "issued", timestampCodec, 0)
	// Only true permits the cluster to replace a token that it has no record of.
	tokenRecoveredField = newField(writerTokenConfig, "recovered", boolCodec, false)

	// The resource is that of the token, followed by historySuffix. Sequence number 0 claims no token as the cluster's own.
	historyLatestField = textField(writerTokenConfig, "latest")                   // ID of the last recorded token
	historySinceField  = newField(writerTokenConfig, "since", uintCodec(10), 0)   // all tokens from this sequence number on are recorded
	historyBranchField = newField(writerTokenConfig, "branch.", uintCodec(10), 0) // the last sequence number of a finished branch

	// The resource is a topic ID. An invalid mark is removed, and its topic keeps its replicas.
	growingField = newField(growingConfig, "growing", boolCodec, false)

	restoreIDField = textField(restoreConfig, "id")

	timelineIDField = textField(timelineConfig, "id")
	ancestorsField  = newField(timelineConfig, "ancestors", wordsCodec, nil)
	// With time 0, the parent seems to have continued after the fork, so a restore does not assume that this timeline has replaced it.
	forkedAtField = newField(timelineConfig, "forked", timestampCodec, 0)
	inheritsField = textField(timelineConfig, "inherits") // the ID of the timeline that inherits its parent's manifests
	// An unbound cluster would accept an empty store in place of its own, so any value binds.
	storeBoundField     = newField(timelineConfig, "store", boundCodec, true)
	warehouseBoundField = newField(timelineConfig, "", boundCodec, true) // the resource is warehousesResource, the key a marker's URL

	// The resource of these four is a topic ID.
	//
	// Generation 0 would share the objects of the topic that had this ID before the first mirror.
	generationField   = newField(timelineConfig, "generation", uintCodec(16), math.MaxUint64)
	icebergTableField = textField(timelineConfig, "iceberg")
	// The zero state resumes the topic's first table, which stores its own offsets.
	icebergStateField = newField(timelineConfig, "iceberg.state", icebergStateCodec, IcebergState{})
	// The key ends with a partition. With the highest epoch, a leader that is elected alone always waits for the store.
	uncleanEpochField = newField(timelineConfig, "unclean.", uintCodec(10), math.MaxInt32)

	// The resource is a slot of the ring. An invalid ID proves no deletion, so brokers quarantine the logs instead of deleting them.
	deletedTopicField = newField(deletedTopicsConfig, "id", topicIDCodec, kafkaproto.TopicID{})
	// Restarting at slot 0 only forgets some deletions early, which also leads to quarantine.
	nextSlotField = newField(deletedTopicsConfig, "next", uintCodec(10), 0)

	// Lower epochs only delay the deletion of WAL objects. An early time shortens the delete delay of unreferenced ones.
	uploadEpochField    = newField(disklessConfig, "epoch", uintCodec(10), 1)
	unreferencedField   = newField(disklessConfig, "unreferenced", uintCodec(10), 0)
	unreferencedAtField = newField(disklessConfig, "unreferenced.at", timestampCodec, 0)
	deletableField      = newField(disklessConfig, "deletable", uintCodec(10), 0)
	uncleanAtField      = newField(disklessConfig, "unclean.at", timestampCodec, 0)
	// The resource is a topic ID. With the highest epoch, the topic's logs are treated as having references for ever.
	disabledInField = newField(disklessConfig, "disabled.in", uintCodec(10), math.MaxUint32)

	// The resource is the key's ID. With time 0, the key has expired and verifies no token.
	catalogKeyField        = textField(catalogKeysConfig, "key")
	catalogKeyExpiresField = newField(catalogKeysConfig, "expires", timestampCodec, 0)

	// The resource is a topic ID, and the key a partition. No election reads it.
	// The first field reads only the total, as release 0.8.0 does.
	possibleLossField = newField(possibleLossConfig, "", possibleLossCodec, PossibleLoss{})
	storedLossField   = newField(possibleLossConfig, "", storedLossCodec, storedLoss{})
)

// brokerResource is the name of the resource that has the records of a broker's replicas.
func brokerResource(broker int32) string { return strconv.Itoa(int(broker)) }

// replicaKey is the key of a replica's record in that resource.
func replicaKey(topic kafkaproto.TopicID, p *Partition) string {
	return topic.String() + "-" + strconv.Itoa(int(p.ID))
}

// restoreInput is the argument of a restore rule.
type restoreInput struct {
	kind    ConfigKind
	img     *Image // before the restore
	options RestoreOptions
}

// full reports whether the logs are restored too, so that every replica is a new and complete copy.
func (r restoreInput) full() bool { return r.options.Directory != nil }

func keepOnRestore(restoreInput) []Event { return nil }

func dropOnRestore(r restoreInput) (events []Event) {
	for name := range r.img.ConfigNames(r.kind) {
		events = append(events, r.img.configEvents(ConfigResource{r.kind, name}, nil)...)
	}
	return events
}

// dropOnFullRestore is the rule for records that describe the brokers' disks, which only a full restore replaces.
func dropOnFullRestore(r restoreInput) []Event {
	if r.full() {
		return dropOnRestore(r)
	}
	return nil
}

// deletionInput is the argument of a topic deletion rule.
type deletionInput struct {
	kind    ConfigKind
	img     *Image // still has the topic
	topic   *Topic
	emitted []Event // by the same command; img may lack them
}

func keepOnDeletion(deletionInput) []Event { return nil }

// dropTopicResource removes the resource that is named after the topic's ID.
func dropTopicResource(d deletionInput) []Event {
	return d.img.configEvents(ConfigResource{d.kind, d.topic.ID.String()}, nil)
}

// dropReplicaRecords removes the records of the topic's replicas.
func dropReplicaRecords(d deletionInput) (events []Event) {
	for _, p := range d.topic.Partitions {
		for _, broker := range p.Replicas {
			resource := ConfigResource{d.kind, brokerResource(broker)}
			records := d.img.Config(resource.Kind, resource.Name)
			if len(records) == 0 {
				continue
			}
			key := replicaKey(d.topic.ID, p)
			if _, ok := records[key]; ok {
				events = append(events, &ConfigChanged{Resource: resource, Key: key})
			}
		}
	}
	return events
}
