package health

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// Request asks a broker for a Report, unless another response is selected.
type Request struct {
	Ignore []string `json:"ignore,omitempty"`
	// Groups is Options.Groups.
	Groups bool `json:"groups,omitempty"`
	// Restart selects the Restart of a node.
	Restart *int32 `json:"restart,omitempty"`
	// Local selects the broker's own NodeStatus. Only other nodes may ask for it.
	Local bool `json:"local,omitempty"`
	// Clock, together with Local, selects the broker's ClockReading.
	Clock bool `json:"clock,omitempty"`
	// Brief, together with Clock, omits the broker's production checks.
	Brief bool `json:"brief,omitempty"`
	// Production selects the report of docs/production.md.
	Production bool `json:"production,omitempty"`
}

// Healthy is the Status of a report whose findings, if any, are all Info.
const Healthy = "healthy"

// Report is the health of a cluster.
type Report struct {
	Status        string         `json:"status"` // Healthy, or the highest Severity
	Healthy       bool           `json:"healthy"`
	ClusterID     string         `json:"clusterId"`
	Controller    int32          `json:"controller"`
	CheckedAt     time.Time      `json:"checkedAt"`
	Findings      []Finding      `json:"findings"`
	Nodes         []Node         `json:"nodes"`
	Verifications []Verification `json:"verifications"`
}

// MaxObjects limits the objects that a finding lists.
const MaxObjects = 20

// Finding is a failed check.
type Finding struct {
	Check    string   `json:"check"`
	Severity Severity `json:"severity"`
	Summary  string   `json:"summary"`
	Count    int      `json:"count"` // includes objects beyond MaxObjects and those hidden by ACLs
	Objects  []Object `json:"objects"`
	NextStep string   `json:"nextStep"`
	// CausedBy names the check of another finding in the report that explains all affected objects.
	CausedBy string `json:"causedBy,omitempty"`
}

// Kind is the type of an Object.
type Kind string

// Kinds of objects.
const (
	KindCluster   Kind = "cluster"
	KindNode      Kind = "node"
	KindDirectory Kind = "directory"
	KindListener  Kind = "listener"
	KindTopic     Kind = "topic"
	KindPartition Kind = "partition" // named by its topic
	KindGroup     Kind = "group"
	KindLink      Kind = "link"
	KindFeature   Kind = "feature"
)

// Object is something that a finding affects.
type Object struct {
	Kind      Kind   `json:"kind"`
	Name      string `json:"name"`
	Partition *int32 `json:"partition,omitempty"`
	Node      *int32 `json:"node,omitempty"`
	Detail    string `json:"detail"`
}

// String returns a line such as "partition orders:3 on node 2: no progress for 5m0s".
func (o Object) String() string {
	text := string(o.Kind) + " " + o.Name
	if o.Partition != nil {
		text += fmt.Sprintf(":%d", *o.Partition)
	}
	if o.Node != nil && o.Kind != KindNode {
		text += fmt.Sprintf(" on node %d", *o.Node)
	}
	if o.Detail != "" {
		text += ": " + o.Detail
	}
	return text
}

// Options select what an evaluation reports.
type Options struct {
	Ignore []string // names of checks
	// Groups lets the diagnoses of groups decide the status too. Otherwise they are only listed.
	Groups bool
	// MayDescribe reports whether the caller may see a topic (KindTopic) or a group (KindGroup). Nil allows all. Hidden objects still count, so
	// every caller gets the same status.
	MayDescribe func(kind Kind, name string) bool
}

// findings accumulates the objects of failed checks.
type findings struct {
	options  Options
	byCheck  map[*Check]*Finding
	outage   outage
	remedies map[*Check][]string // see addRemedies
	// slowOnly counts the under-replicated partitions that lack only replicas on slow disks.
	slowOnly int
}

func newFindings(o Options) *findings {
	return &findings{options: o, byCheck: map[*Check]*Finding{}, remedies: map[*Check][]string{}}
}

// add counts an object. The detail is formatted only if the object is listed.
func (fs *findings) add(c *Check, o Object, format string, args ...any) {
	f := fs.byCheck[c]
	if f == nil {
		f = &Finding{Check: c.Name, Severity: c.Severity, Summary: c.Summary, NextStep: c.NextStep, Objects: []Object{}}
		fs.byCheck[c] = f
	}
	f.Count++
	if len(f.Objects) < MaxObjects && fs.visible(o) {
		o.Detail = fmt.Sprintf(format, args...)
		f.Objects = append(f.Objects, o)
	}
}

func (fs *findings) visible(o Object) bool {
	may := fs.options.MayDescribe
	switch o.Kind {
	case KindTopic, KindPartition:
		return may == nil || may(KindTopic, o.Name)
	case KindGroup:
		return may == nil || may(KindGroup, o.Name)
	}
	return true
}

// list returns the findings that are not ignored, in the order of checks.
func (fs *findings) list(checks []*Check) []Finding {
	list := []Finding{}
	for _, c := range checks {
		if f := fs.byCheck[c]; f != nil && !slices.Contains(fs.options.Ignore, c.Name) {
			list = append(list, *f)
		}
	}
	return list
}

func (c *Cluster) object() Object { return Object{Kind: KindCluster, Name: c.ID} }

func (n *Node) object() Object { return n.part(KindNode, strconv.Itoa(int(n.ID))) }

func (n *Node) part(kind Kind, name string) Object {
	return Object{Kind: kind, Name: name, Node: &n.ID}
}

func (t *Topic) partitionObject(p *Partition) Object {
	return Object{Kind: KindPartition, Name: t.Name, Partition: &p.ID}
}
