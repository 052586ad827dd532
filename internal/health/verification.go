package health

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

var backupVerifyFailed = &Check{"backup_verify_failed", Warning, "The last verification of the object store found problems",
	"Run `streambus backup verify URL --deep` with all keys to list them. Put the objects back from a copy, or wait until they have expired. " +
		"The finding ends when that command passes", "BackupVerifyFailed"}

// Verification is the latest result of a verifier.
type Verification struct {
	Name    string    `json:"name"`   // replicas, backup or backup_deep
	Result  string    `json:"result"` // passed, failed, partial, never or unknown
	LastRun time.Time `json:"lastRun,omitzero"`
	Detail  string    `json:"detail"` // names no topic
}

// The values of Verification.Result.
const (
	resultPassed  = "passed"
	resultFailed  = "failed"
	resultPartial = "partial"
	resultNever   = "never"
	resultUnknown = "unknown"
)

// ComparedPartitions counts partitions whose replicas have been compared. Oldest and Newest span their latest comparisons.
type ComparedPartitions struct {
	Count  int       `json:"count"`
	Oldest time.Time `json:"oldest,omitzero"`
	Newest time.Time `json:"newest,omitzero"`
}

// Add includes other partitions.
func (p *ComparedPartitions) Add(other ComparedPartitions) {
	if other.Count == 0 {
		return
	}
	if p.Count == 0 || other.Oldest.Before(p.Oldest) {
		p.Oldest = other.Oldest
	}
	if other.Newest.After(p.Newest) {
		p.Newest = other.Newest
	}
	p.Count += other.Count
}

// StoreVerification has the results that `backup verify` has left in the object store.
type StoreVerification struct {
	// Shallow is the last run without --deep, unless Deep has superseded it.
	Shallow, Deep StoreRun
	// Error says why the results could not be read. The runs are then the last known ones.
	Error string
	// Transient is set if Error is an outage, which other checks report.
	Transient bool
}

// StoreRun is a complete run of `backup verify`, or zero.
type StoreRun struct {
	Ended         time.Time
	RestorePoint  time.Time      // the newest; zero without a backup
	TopicProblems map[string]int // in the tiered objects of existing topics, by name
	OtherProblems int
}

// replicaVerification must follow checkConsistency.
func (fs *findings) replicaVerification(c *Cluster) Verification {
	var compared ComparedPartitions
	reported := map[int32]bool{}
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Compared != nil {
			compared.Add(*n.Compared)
			reported[n.ID] = true
		}
	}
	var total, unknown int
	for _, p := range c.partitions {
		if len(p.Replicas) > 1 {
			total++
			if !reported[p.Leader] {
				unknown++
			}
		}
	}
	count := min(compared.Count, total-unknown) // two nodes may count a partition while its leader changes
	v := Verification{"replicas", resultPassed, compared.Newest, fmt.Sprintf("%d of %d replicated partitions compared", count, total)}
	if count > 0 {
		v.Detail += " since " + compared.Oldest.Format(time.RFC3339)
	}
	if unknown > 0 {
		v.Detail += fmt.Sprintf("; no result from the leaders of %d", unknown)
	}
	switch differing := fs.byCheck[replicasDiffer]; {
	case differing != nil:
		v.Result = resultFailed
		v.Detail += fmt.Sprintf("; different: %d", differing.Count)
	case unknown > 0:
		v.Result = resultUnknown
	case total == 0:
		v.Result = resultNever
		v.Detail = "no partition has more than one replica"
	case count == 0:
		v.Result = resultNever
		v.Detail += "; run `streambus cluster verify`"
	case count < total:
		v.Result = resultPartial
	}
	return v
}

// checkStoreVerification returns nothing for a cluster without an object store.
func (fs *findings) checkStoreVerification(c *Cluster) []Verification {
	s := c.StoreVerification
	if s == nil {
		if !slices.ContainsFunc(c.Nodes, func(n NodeStatus) bool { return n.Backup != nil || n.Tiering != nil }) {
			return nil
		}
		s = &StoreVerification{Error: "the responding node has no object store", Transient: true}
	}
	if s.Error != "" && !s.Transient {
		fs.add(notChecked, c.object(), "the result of `backup verify`: %s", s.Error)
	}
	fs.checkStoreRun(c, s.Shallow, "backup verify")
	fs.checkStoreRun(c, s.Deep, "backup verify --deep")
	latest := s.Shallow
	if latest.Ended.IsZero() {
		latest = s.Deep
	}
	return []Verification{
		s.summarize(latest, "backup", "backup verify URL", "presence and size of the objects"),
		s.summarize(s.Deep, "backup_deep", "backup verify URL --deep", "checksums of the objects"),
	}
}

func (fs *findings) checkStoreRun(c *Cluster, run StoreRun, command string) {
	add := func(o Object, problems int) {
		fs.add(backupVerifyFailed, o, "problems found by `%s` at %s: %d", command, run.Ended.Format(time.RFC3339), problems)
	}
	if run.OtherProblems > 0 {
		add(c.object(), run.OtherProblems)
	}
	for _, topic := range slices.Sorted(maps.Keys(run.TopicProblems)) {
		add(Object{Kind: KindTopic, Name: topic}, run.TopicProblems[topic])
	}
}

func (s *StoreVerification) summarize(run StoreRun, name, command, scope string) Verification {
	problems := run.OtherProblems
	for _, count := range run.TopicProblems {
		problems += count
	}
	switch {
	case problems > 0:
		return Verification{name, resultFailed, run.Ended, fmt.Sprintf("%s; problems: %d", scope, problems)}
	case s.Error != "":
		return Verification{name, resultUnknown, run.Ended, s.Error}
	case run.Ended.IsZero():
		return Verification{name, resultNever, run.Ended, "run `streambus " + command + "`"}
	case run.RestorePoint.IsZero():
		return Verification{name, resultPassed, run.Ended, scope + "; no restore point"}
	}
	return Verification{name, resultPassed, run.Ended, scope + "; restorable up to " + run.RestorePoint.Format(time.RFC3339)}
}
