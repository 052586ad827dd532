package diagnosis

import (
	"fmt"
	"hash/fnv"
	"strings"
	"time"

	"github.com/streambus/streambus/internal/system/monotime"
)

// Membership is what a coordinator knows of a group, apart from its offsets.
type Membership struct {
	Members    []Member
	Stable     bool     // no rebalance is in progress
	Epoch      int32    // the generation or group epoch
	Subscribed []string // topics
	Shared     []string // the topics in which a share group has positions
	Departures Departures
}

// Member is a member of a group.
type Member struct {
	ClientID, Host string
	Assigned       []Assignment
}

// Assignment is a set of partitions of one topic.
type Assignment struct {
	Topic      string
	Partitions []int32
}

// NewMember takes the host in Kafka's form, with a leading slash.
func NewMember(clientID, host string) Member {
	return Member{ClientID: shorten(clientID), Host: strings.TrimPrefix(host, "/")}
}

// Assign adds partitions, which must not be modified afterwards.
func (m *Member) Assign(topic string, partitions []int32) {
	if len(partitions) > 0 {
		m.Assigned = append(m.Assigned, Assignment{topic, partitions})
	}
}

// Key identifies the member's client to a partition leader, which does not know its group. It is never 0. Nodes of different releases
// must compute the same key.
func (m Member) Key() int64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(m.Host + "/" + m.ClientID)) // a hash never fails
	return int64(h.Sum64() | 1)
}

// maxText limits the texts of clients that a diagnosis repeats.
const maxText = 120

func shorten(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "..."
}

// Cause is how a member has departed.
type Cause string

// The causes that a coordinator reports.
const (
	Left             Cause = "left"
	Replaced         Cause = "replaced"
	SessionTimeout   Cause = "session_timeout"
	RebalanceTimeout Cause = "rebalance_timeout"
)

var causeTexts = map[Cause]string{
	Left:             "left",
	Replaced:         "was replaced by a new member with its instance id",
	SessionTimeout:   "stopped sending heartbeats",
	RebalanceTimeout: "did not respond to a rebalance in time",
}

// Departure describes a member that has left its group, or was removed.
type Departure struct {
	ClientID   string `json:"clientId"`
	Host       string `json:"host"`
	Cause      Cause  `json:"cause"`
	Reason     string `json:"reason,omitempty"` // the client's own (KIP-800)
	AgeSeconds int64  `json:"ageSeconds"`       // set in a Diagnosis

	At monotime.Instant `json:"-"`
}

func (d *Departure) String() string {
	text := DescribeClient(d.ClientID, d.Host) + " " + causeTexts[d.Cause]
	if d.Reason != "" {
		text += fmt.Sprintf(", with the reason %q", d.Reason)
	}
	return text
}

// MaxDepartures is the number of departures that a group keeps, and that make it Rebalancing.
const MaxDepartures = 3

// Departures are a group's latest departures, the last first. Add replaces the list, so a copy of it stays valid.
type Departures []Departure

// Add records a departure. It keeps the strings of m.
func (ds *Departures) Add(now time.Time, m Member, cause Cause, reason string) {
	d := Departure{ClientID: m.ClientID, Host: m.Host, Cause: cause, Reason: strings.Clone(shorten(reason)), At: monotime.Of(now)}
	*ds = append(Departures{d}, (*ds)[:min(len(*ds), MaxDepartures-1)]...)
}
