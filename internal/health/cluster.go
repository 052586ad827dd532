// Package health is the health model behind `cluster health`, the admin API, doctor and the alerts. It is pure: Evaluate and CheckRestart
// map a Cluster snapshot to findings. node/internal/monitor collects the snapshot.
//
// checks.go lists the checks, cluster.go has the input and report.go the output. Nodes and commands of different releases exchange these
// types as JSON, so fields may only be added.
//
// Package diagnosis decides why a group is behind, jobs finds stalled background jobs, and production is the production checklist.
package health

import (
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/minisr"
)

// NoNode stands for a missing controller or partition leader.
const NoNode int32 = -1

// Cluster is a snapshot of the metadata and of what each node reports about itself.
type Cluster struct {
	ID         string
	Now        time.Time
	Controller int32
	// MetadataStale is set if another node has applied newer metadata than this snapshot has.
	MetadataStale bool
	Nodes         []NodeStatus // sorted by id
	Topics        []Topic
	Features      []Feature
	// ClockOffsets has the nodes that reported their time, by id.
	ClockOffsets map[int32]ClockOffset
	// StoreVerification is nil if the node that took the snapshot has no object store.
	StoreVerification *StoreVerification
}

// Topic is the replication state of a topic.
type Topic struct {
	Name       string
	MinISR     minisr.Setting
	Partitions []Partition
	// NotAdaptive says why the topic has the flush policy adaptive, but always waits for syncs.
	NotAdaptive string
	// PossibleLosses are sorted by partition.
	PossibleLosses []PossibleLoss
}

// Partition is the replication state of a partition. During a reassignment, Replicas includes Adding and Removing.
type Partition struct {
	ID, Leader                      int32
	Replicas, ISR, Adding, Removing []int32
	// History is zero if the snapshot comes from Kafka's requests.
	History minisr.History
	// Unproven are the replicas of a leaderless partition that may lead only after a comparison with other replicas.
	Unproven []int32
	// Stale are those of them that are known to be older copies, such as restored snapshots, or have discarded corrupt records.
	Stale []int32
	// Awaited are the brokers whose logs a leaderless partition waits for, and Wait says why.
	Awaited []int32
	Wait    Wait
	// Slow are the replicas on slow disks, which stay out of the ISR while it can spare them.
	Slow []int32
	// ReliedOn are the replicas of a leaderless partition that may have records which its crashed candidates had not synced.
	ReliedOn []int32
}

// minISR is the minimum that producers meet.
func (t *Topic) minISR(p *Partition) int { return t.MinISR.Effective(len(p.Replicas), p.History) }

// outOfSync returns the replicas that are missing from the ISR, except those that a reassignment is adding.
func (p *Partition) outOfSync() (ids []int32) {
	for _, id := range p.Replicas {
		if !slices.Contains(p.ISR, id) && !slices.Contains(p.Adding, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Feature is a finalized feature level and the highest that this release supports.
type Feature struct {
	Name       string
	Level, Max int16
}

// NodeState is the outcome of asking a node for its status.
type NodeState string

// Node states. Only a node that is up reports disks and observations.
const (
	NodeUp          NodeState = "up"
	NodeStarting    NodeState = "starting"
	NodeStopping    NodeState = "stopping"
	NodeUnreachable NodeState = "unreachable"
	NodeUnknown     NodeState = "unknown" // it runs but reports no status
)

// Node is the part of a node's status that reports include. It names no topic or group.
type Node struct {
	ID           int32         `json:"id"`
	State        NodeState     `json:"state"`
	Error        string        `json:"error,omitempty"`
	Version      string        `json:"version,omitempty"`
	StartedAt    time.Time     `json:"startedAt,omitzero"`
	Broker       bool          `json:"broker"`
	Voter        bool          `json:"voter"`
	Fenced       bool          `json:"fenced"`
	Drain        string        `json:"drain,omitempty"` // leaders or replicas
	Leaders      int           `json:"leaders"`
	Replicas     int           `json:"replicas"`
	Disks        []Disk        `json:"disks,omitempty"`
	Certificates []Certificate `json:"certificates,omitempty"`
	Backup       *Backup       `json:"backup,omitempty"`
	Tiering      *Tiering      `json:"tiering,omitempty"`
	SyncWait     *SyncWait     `json:"syncWait,omitempty"`
}

func (n *Node) running() bool { return n.State == NodeUp || n.State == NodeUnknown }

// serving reports whether the node can be counted on as a replica. A nil node can't.
func (n *NodeStatus) serving() bool { return n != nil && n.running() && !n.Fenced && !n.stalled() }

func (n *NodeStatus) voting() bool { return n.Voter && n.running() && !n.VoterLagging && !n.stalled() }

func (n *NodeStatus) stalled() bool { return len(n.Stalls) > 0 }

// WorstDisk returns the worst state and the least free space among the node's disks. free is nil if no disk reports it.
func (n *Node) WorstDisk() (state DiskState, free *int64) {
	order := []DiskState{DiskOK, DiskUnknown, DiskFilling, DiskSlow, DiskFull, DiskStalled, DiskFailed}
	for _, d := range n.Disks {
		if slices.Index(order, d.State) > slices.Index(order, state) {
			state = d.State
		}
		if d.TotalBytes > 0 && (free == nil || d.FreeBytes < *free) {
			free = &d.FreeBytes
		}
	}
	return state, free
}

// NodeStatus is a node with the observations that only it can make.
type NodeStatus struct {
	Node
	MetadataIndex uint64 `json:"metadataIndex"`
	// VoterLagging is set for a voter that does not keep up with the active controller's log.
	VoterLagging bool `json:"-"`
	// ControllerRole is set if process.roles has "controller".
	ControllerRole bool `json:"controllerRole,omitempty"`
	// CanGoBack is set if the node has the files for `import back`.
	CanGoBack bool `json:"canGoBack,omitempty"`
	// Compared covers the replicated partitions that the node leads.
	Compared *ComparedPartitions `json:"compared,omitempty"`

	Stalls        []Stall       `json:"stalls,omitempty"`
	ReplicaFaults ReplicaFaults `json:"replicaFaults,omitzero"`

	StalledJobs         []StalledJob       `json:"stalledJobs,omitempty"`
	LaggingJobs         []LaggingJob       `json:"laggingJobs,omitempty"`
	StalledReplicas     []PartitionIssue   `json:"stalledReplicas,omitempty"`
	HangingTransactions []PartitionIssue   `json:"hangingTransactions,omitempty"`
	TieredTopics        []TieredTopic      `json:"tieredTopics,omitempty"`
	OverdueDeletions    map[string]int     `json:"overdueDeletions,omitempty"` // files past their deadline, by log directory
	CorruptIndexes      []string           `json:"corruptIndexes,omitempty"`   // log directories
	LateScrubs          []string           `json:"lateScrubs,omitempty"`       // log directories
	Groups              []GroupLag         `json:"groups,omitempty"`
	GroupObjectives     bool               `json:"groupObjectives,omitempty"` // Fallback for release 0.10.0: it ignores Groups without this
	Links               []Link             `json:"links,omitempty"`
	IdentityProviders   []IdentityProvider `json:"identityProviders,omitempty"`
	UnknownGroupUsers   []string           `json:"unknownGroupUsers,omitempty"` // principals that were denied only for their unknown groups
	Diskless            Diskless           `json:"diskless,omitzero"`
	LimitUsage          map[string]float64 `json:"limitUsage,omitempty"` // fractions, by limit

	CorruptFiles  map[string][]string `json:"corruptFiles,omitempty"`  // by log directory
	SetAsideFiles map[string][]string `json:"setAsideFiles,omitempty"` // by log directory

	// MarshalJSON adds the fields of SchemaRegistry and ObjectStores.
	SchemaRegistry SchemaRegistry `json:"-"`
	ObjectStores   ObjectStores   `json:"-"`
	// Unchecked says what the node could not examine.
	Unchecked []string `json:"unchecked,omitempty"`
}

// ObjectStores is the state of a node's writes to object stores.
type ObjectStores struct {
	// Faults lists partitions whose leader cannot use the store.
	Faults []PartitionIssue `json:"faults,omitempty"`
	// DeletionsWait is the marker of a cluster in conflict, for which the node keeps the store's objects.
	DeletionsWait string `json:"deletionsWait,omitempty"`
	// TimelineConflict says why the node may not write to the object store.
	TimelineConflict string         `json:"timelineConflict,omitempty"`
	IcebergTables    []IcebergTable `json:"icebergTables,omitempty"`
}

// ReplicaFaults says why clients cannot rely on replicas of a node, where the metadata does not show it.
type ReplicaFaults struct {
	// Unserved are the partitions that the node should lead, or that have no leader, and whose replicas it cannot serve.
	Unserved []PartitionIssue `json:"unserved,omitempty"`
	// Suspended are the partitions that the node leads without authority, because it reaches neither the controller nor their replicas.
	Suspended []PartitionIssue `json:"suspended,omitempty"`
	// Behind are the partitions that the node leads, and in which no follower has all records that it has acknowledged with acks=1.
	Behind []PartitionIssue `json:"behind,omitempty"`
	// Lagging are the partitions that the node leads, by the members of their ISRs that lack such records.
	Lagging map[int32][]PartitionIssue `json:"lagging,omitempty"`
	// Differing are the partitions in which the node's consistency check found a difference.
	Differing []PartitionIssue `json:"differing,omitempty"`
	// Corrupt are the partitions that the node leads, and in which consumers stop at corrupt offsets.
	Corrupt []PartitionIssue `json:"corrupt,omitempty"`
	// Lost are the partitions that the node leads, and in which consumers skip offsets whose loss the operator has accepted.
	Lost []PartitionIssue `json:"lost,omitempty"`
	// SlowDisks are the directories whose replicas sync slowly.
	SlowDisks []SlowDisk `json:"slowDisks,omitempty"`
	// Probation is how long a broker whose stalled disk has recovered must still wait before it returns.
	Probation time.Duration `json:"probation,omitempty"`
	// MetadataDiverged is set if the node ignores the active controller's changes, because their metadata differs.
	MetadataDiverged bool `json:"metadataDiverged,omitempty"`
}

// Stall is a log or metadata directory whose oldest unfinished write has exceeded the limit.
type Stall struct {
	Path string        `json:"path"`
	Age  time.Duration `json:"age"`
}

// PartitionIssue is a condition of one of a node's replicas.
type PartitionIssue struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Detail    string `json:"detail"`
}

// TieredTopic counts the partitions of a topic, among those that a node leads, that have problems with the object store.
type TieredTopic struct {
	Name        string `json:"name"`
	Failing     int    `json:"failing"`
	Unavailable int    `json:"unavailable"`
}

// DiskState classifies a log directory.
type DiskState string

// Disk states.
const (
	DiskOK      DiskState = "ok"
	DiskFilling DiskState = "filling"
	DiskFull    DiskState = "full" // writes are rejected
	DiskSlow    DiskState = "slow"
	DiskStalled DiskState = "stalled"
	DiskFailed  DiskState = "failed"
	DiskUnknown DiskState = "unknown"
)

// Disk is a log directory and its file system.
type Disk struct {
	Path                   string    `json:"path"`
	State                  DiskState `json:"state"`
	Error                  string    `json:"error,omitempty"`
	TotalBytes             int64     `json:"totalBytes"`
	FreeBytes              int64     `json:"freeBytes"`
	LogBytes               int64     `json:"logBytes"`
	CompactionBacklogBytes int64     `json:"compactionBacklogBytes"`
}

// Filling reports whether little space is left above the reserve at which writes are rejected.
func (d *Disk) Filling(reserve int64) bool {
	return d.FreeBytes-reserve < d.TotalBytes/100*MinFreePercent
}

// Certificate is the TLS certificate of a listener.
type Certificate struct {
	Listener  string    `json:"listener"`
	ExpiresAt time.Time `json:"expiresAt"`
}

// Backup is the state of a node's backup writer.
type Backup struct {
	IntervalMs  int64     `json:"intervalMs"`
	LastSuccess time.Time `json:"lastSuccess,omitzero"`
	AgeMs       int64     `json:"ageMs"` // since LastSuccess, or else since the node started
	Error       string    `json:"error,omitempty"`
	// LateRoundMs is the duration of the last round, if that ended late and took longer than the interval. The next one may be late too.
	LateRoundMs int64 `json:"lateRoundMs,omitempty"`
	// LostFrom is the oldest restore point that needs an object whose loss the node has noticed within the last day.
	LostFrom time.Time `json:"lostFrom,omitzero"`
	// PreviousRound is the complete round before the last one.
	PreviousRound *BackupRound `json:"previousRound,omitempty"`
	// RestorePoint is set on the nodes that watch the whole backup.
	RestorePoint *RestorePoint `json:"restorePoint,omitempty"`
}

// Tiering sums up the tiered partitions that a node leads.
type Tiering struct {
	RemoteBytes       int64 `json:"remoteBytes"`
	RemoteObjects     int64 `json:"remoteObjects"`
	PendingBytes      int64 `json:"pendingBytes"`
	FailingPartitions int   `json:"failingPartitions"`
}

// Link sums up the partitions of a link that a node leads: its mirrors, or those that it copies back to the source.
type Link struct {
	Name     string        `json:"name"`
	Lag      time.Duration `json:"lag"`
	Stalled  int           `json:"stalled"`
	Problems int           `json:"problems"`
	// LateWrites is set if the source has received records after a switch. It is one of the Problems.
	LateWrites bool `json:"late_writes,omitempty"`
	// HidesInternalTopics is set if the source of a forwarding link does not show the topics of its coordinators. It is one of the Problems.
	HidesInternalTopics bool `json:"hides_internal_topics,omitempty"`
	// Expiring counts the partitions whose retention will delete records that are not copied back yet. It is one of the Problems.
	Expiring int `json:"expiring,omitempty"`
	// FirstCopy is set if Lag is that of a first copy, which makes progress.
	FirstCopy bool `json:"first_copy,omitempty"`
	// AccessCommands end the wait of the topics that the source would expose. Each is one of the Problems, as is their heading.
	AccessCommands []string `json:"access_commands,omitempty"`
	// ConflictingGroups have committed in the cluster to which the link copies their offsets. Together they are one of the Problems.
	ConflictingGroups []string `json:"conflicting_groups,omitempty"`
	// GoingBack is set while the cluster rejects writes because of `link back`.
	GoingBack bool `json:"going_back,omitempty"`
}

func (c *Cluster) nodesByID() map[int32]*NodeStatus {
	nodes := make(map[int32]*NodeStatus, len(c.Nodes))
	for i := range c.Nodes {
		nodes[c.Nodes[i].ID] = &c.Nodes[i]
	}
	return nodes
}

// partitions yields those of user topics first, because a finding lists only its first objects.
func (c *Cluster) partitions(yield func(*Topic, *Partition) bool) {
	for _, internal := range []bool{false, true} {
		for i := range c.Topics {
			t := &c.Topics[i]
			if t.internal() != internal {
				continue
			}
			for j := range t.Partitions {
				if !yield(t, &t.Partitions[j]) {
					return
				}
			}
		}
	}
}

// internal follows the naming convention of Kafka and its tools, as in __consumer_offsets and _schemas.
func (t *Topic) internal() bool { return strings.HasPrefix(t.Name, "_") }
