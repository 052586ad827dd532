package wire

// LinkResponse is the response to every link command.
type LinkResponse struct {
	Links  []LinkStatus `json:"links,omitempty"`
	Notes  []string     `json:"notes,omitempty"`  // what was done, or would be in a dry run
	Groups []LinkGroup  `json:"groups,omitempty"` // set by promote
	Mode   string       `json:"mode,omitempty"`   // set by the dry runs of create and alter
	// Unfinished is set by back if the request must be repeated, with Continue.
	Unfinished *LinkUnfinished `json:"unfinished,omitempty"`
}

// LinkUnfinished is the progress of `link back`.
type LinkUnfinished struct {
	Offsets int64  `json:"offsets"`           // that remain to be copied; -1 if unknown
	Waiting string `json:"waiting,omitempty"` // a transient error
	// AcceptsWrites is set while the copy catches up.
	AcceptsWrites bool `json:"accepts_writes,omitempty"`
}

// LinkGroup describes the lag of the offsets that a link has copied for a consumer group.
type LinkGroup struct {
	Group      string `json:"group"`
	Partitions int    `json:"partitions"` // mirrored partitions in which it has an offset
	// RecordsBehind sums the distances from its offsets to the ends of the mirrors. The group may have processed any of these records at the source.
	RecordsBehind int64 `json:"records_behind"`
	// UnknownPartitions are missing from RecordsBehind, because no leader has reported their ends.
	UnknownPartitions int `json:"unknown_partitions"`
	// SecondsBehind is the time since its offsets were last copied. -1: unknown, as after a restart of the copying broker.
	SecondsBehind float64 `json:"seconds_behind"`
}

// LinkStatus describes a link.
type LinkStatus struct {
	Name     string       `json:"name"`
	State    string       `json:"state"` // following, promoting, leading or holding
	Mode     string       `json:"mode"`  // readable, standby, forwarding or paired
	Epoch    int32        `json:"epoch"`
	Peer     string       `json:"peer"` // ID of the other cluster
	Settings LinkSettings `json:"settings"`
	Return   ReturnPhase  `json:"return,omitempty"`
	LinkLag
	// Details lists all partitions if the request specified that, and otherwise the first few that are not being
	// copied.
	Details  []LinkPartition `json:"details"`
	Problems []string        `json:"problems"` // errors in copying anything other than records
	Events   []string        `json:"events"`   // recent truncations, since their leaders' nodes started
	// Notes name the source's quotas that throttle the link, and the topics of lost records of a forwarding link.
	Notes []string `json:"notes,omitempty"`
	// Switch is set while a standby is following.
	Switch *LinkSwitchStatus `json:"switch,omitempty"`
}

// ReturnPhase is how far `link back` has come.
type ReturnPhase string

// The phases of a return.
const (
	ReturnIdle      ReturnPhase = ""
	ReturnCopying   ReturnPhase = "copying"   // the cluster accepts writes, and copies them to the source
	ReturnRejecting ReturnPhase = "rejecting" // it rejects writes, and copies the remainder
	ReturnComplete  ReturnPhase = "complete"
)

// LinkSwitchStatus describes whether a standby is ready for a switch.
type LinkSwitchStatus struct {
	Remaining []string `json:"remaining"`       // what to do first
	Notes     []string `json:"notes,omitempty"` // what a switch does not copy or cannot check
}

// LinkLag is the total lag of a set of partitions. After `link back --copy`, it is the lag of the source behind this cluster.
type LinkLag struct {
	Partitions    int     `json:"partitions"`
	Stalled       int     `json:"stalled"` // partitions that are not being copied
	Stopped       int     `json:"stopped"` // stalled partitions that need an operator
	RecordsBehind int64   `json:"records_behind"`
	SecondsBehind float64 `json:"seconds_behind"`        // max over the partitions
	LateWrites    bool    `json:"late_writes,omitempty"` // the source has received records after the switch, which are not saved
	// HidesInternalTopics is set if the source of a forwarding link does not show the topics of its coordinators.
	HidesInternalTopics bool `json:"hides_internal_topics,omitempty"`
	// Expiring counts the partitions in which records that are not copied back yet have used up half of their retention.
	Expiring int `json:"expiring,omitempty"`
	// FirstCopy is set if only partitions that have not caught up yet are more than a minute behind, and their backlog shrinks.
	FirstCopy bool `json:"first_copy,omitempty"`
	// AccessCommands are the commands for the source that end the wait of topics which it would expose.
	AccessCommands []string `json:"access_commands,omitempty"`
	// ConflictingGroups have committed in the cluster to which the link copies their offsets, so it leaves them alone.
	ConflictingGroups []string `json:"conflicting_groups,omitempty"`
}

// Add adds a partition to the totals.
func (l *LinkLag) Add(p *LinkPartition) {
	l.Partitions++
	if p.State != LinkCopying {
		l.Stalled++
	}
	if p.State == LinkStopped {
		l.Stopped++
	}
	l.RecordsBehind, l.SecondsBehind = l.RecordsBehind+p.RecordsBehind, max(l.SecondsBehind, p.SecondsBehind)
}

// The states of a mirror partition.
const (
	LinkCopying = "copying"
	LinkWaiting = "waiting" // for a transient condition, such as an election
	LinkStopped = "stopped" // until an operator acts
)

// LinkPartition is the status of a mirror partition.
type LinkPartition struct {
	Topic         string `json:"topic"`
	Partition     int32  `json:"partition"`
	End           int64  `json:"end"`        // local high watermark
	SourceEnd     int64  `json:"source_end"` // the source's last reported high watermark, or -1
	RecordsBehind int64  `json:"records_behind"`
	// SecondsBehind is the lag in time: the mirror has everything that the source had committed that long ago. During
	// the first copy it is the age of the last record. It is -1 if unknown.
	SecondsBehind float64 `json:"seconds_behind"`
	State         string  `json:"state"`
	Error         string  `json:"error,omitempty"`
}
