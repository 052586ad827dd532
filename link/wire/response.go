package wire

// LinkAnswer is the response to every command about links.
type LinkAnswer struct {
	Links  []LinkStatus `json:"links,omitempty"`
	Notes  []string     `json:"notes,omitempty"`  // what was done, or would be
	Groups []LinkGroup  `json:"groups,omitempty"` // of promote
}

// LinkGroup says how far the offsets that a link has copied for a consumer group trail.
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
	Mode     string       `json:"mode"`  // readable, standby or paired
	Epoch    int32        `json:"epoch"`
	Peer     string       `json:"peer"` // the id of the other cluster
	Settings LinkSettings `json:"settings"`
	LinkLag
	// Details has all partitions if they were asked for, else the first of those that are not being copied.
	Details  []LinkPartition `json:"details"`
	Problems []string        `json:"problems"` // why something else than records is not copied
	Events   []string        `json:"events"`   // the last logs that were cut, since their leaders' nodes started
}

// LinkLag sums up partitions.
type LinkLag struct {
	Partitions    int     `json:"partitions"`
	Stalled       int     `json:"stalled"` // partitions that are not being copied
	Stopped       int     `json:"stopped"` // stalled partitions that need an operator
	RecordsBehind int64   `json:"records_behind"`
	SecondsBehind float64 `json:"seconds_behind"` // of the one that is furthest behind
}

// Add counts a partition.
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

// States of a mirror's partition.
const (
	LinkCopying = "copying"
	LinkWaiting = "waiting" // for something that passes by itself, such as an election
	LinkStopped = "stopped" // until an operator acts
)

// LinkPartition is a partition of a mirror.
type LinkPartition struct {
	Topic         string `json:"topic"`
	Partition     int32  `json:"partition"`
	End           int64  `json:"end"`        // the high watermark here
	SourceEnd     int64  `json:"source_end"` // the source's, when it answered last; -1: it has not
	RecordsBehind int64  `json:"records_behind"`
	// SecondsBehind: what the source had committed so long ago is here. During the first copy it is the age of the last record. -1: unknown.
	SecondsBehind float64 `json:"seconds_behind"`
	State         string  `json:"state"`
	Error         string  `json:"error,omitempty"`
}
