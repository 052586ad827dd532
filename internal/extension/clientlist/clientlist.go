// Package clientlist defines the messages of `streambus client`, and how the lists of several brokers are merged. The messages travel as
// JSON in extension.Clients: from admin/operations/clients.go to one broker, and from there to all others (broker/client_list.go). The package does no
// I/O. Read clientlist.go, then merge.go.
//
// Times are ages, so the clocks of the nodes need not agree.
package clientlist

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

const (
	// Retention is how long a client, and each of its topics and errors, stays listed after its last use.
	Retention = 10 * time.Minute
	// MaxClients limits a list.
	MaxClients = 5000
	// MaxNameBytes is the length to which client ids and principals are truncated.
	MaxNameBytes = 255
)

// Orders are the values of Request.Order. The first is the default.
var Orders = []string{"rate", "requests", "connections", "errors", "id"}

// Request selects clients. An empty filter selects all.
type Request struct {
	// Local limits the list to the clients of the broker that receives the request.
	Local bool `json:"local,omitempty"`

	ID          *string `json:"id,omitempty"`
	Topic       string  `json:"topic,omitempty"` // also limits the rates and errors to this topic
	Host        string  `json:"host,omitempty"`
	Principal   string  `json:"principal,omitempty"`   // User:NAME or NAME
	ByHost      bool    `json:"byHost,omitempty"`      // adds up the clients of each host
	ByPrincipal bool    `json:"byPrincipal,omitempty"` // adds up the clients of each principal
	Order       string  `json:"order,omitempty"`
	Limit       int     `json:"limit,omitempty"` // 0 selects MaxClients
}

// Normalize checks the request, and converts its filters to the form in which brokers keep those values.
func (r *Request) Normalize() error {
	switch {
	case r.Order != "" && !slices.Contains(Orders, r.Order):
		return fmt.Errorf("unknown order %.40q (allowed: %s)", r.Order, strings.Join(Orders, ", "))
	case r.Limit < 0 || r.Limit > MaxClients:
		return fmt.Errorf("the limit %d is not between 1 and %d", r.Limit, MaxClients)
	case r.ByHost && r.ByPrincipal:
		return errors.New("clients can be added up by host or by principal, but not by both")
	case len(r.Topic) > MaxNameBytes:
		return fmt.Errorf("%.40q is too long for a topic name", r.Topic)
	}
	if r.Host != "" {
		address, err := netip.ParseAddr(strings.TrimPrefix(r.Host, "/")) // Kafka shows the hosts of group members with a slash
		if err != nil || len(r.Host) > MaxNameBytes {
			return fmt.Errorf("the host %.60q is not an IP address", r.Host)
		}
		r.Host = address.Unmap().String()
	}
	if r.ID != nil {
		r.ID = new(Name(*r.ID))
	}
	r.Principal = Name(r.Principal)
	return nil
}

// Selects reports whether a client passes the filters other than Topic.
func (r *Request) Selects(id, host, principal string) bool {
	return (r.ID == nil || *r.ID == id) && (r.Host == "" || r.Host == host) && r.SelectsPrincipal(principal)
}

// SelectsPrincipal reports whether a principal passes its filter.
func (r *Request) SelectsPrincipal(principal string) bool {
	return r.Principal == "" || r.Principal == principal || r.Principal == strings.TrimPrefix(principal, "User:")
}

// Name returns a text that a client has chosen as valid UTF-8 of at most MaxNameBytes.
func Name(text string) string {
	text = strings.ToValidUTF8(text[:min(len(text), MaxNameBytes)], "\uFFFD")
	return strings.ToValidUTF8(text[:min(len(text), MaxNameBytes)], "")
}

// Response is a list of clients.
type Response struct {
	Clients []Client `json:"clients"`
	// Truncated is set if further clients match.
	Truncated bool  `json:"truncated"`
	Gaps      []Gap `json:"gaps,omitempty"`
	// OnlyPrincipal is the caller, if the list has only its own clients because it may not describe the cluster.
	OnlyPrincipal string `json:"onlyPrincipal,omitempty"`
}

// Gap says why clients or traffic of a broker may be missing.
type Gap struct {
	Node   int32  `json:"node"`
	Reason string `json:"reason"`
	// Unavailable is set if the broker has sent no list at all. Otherwise it has reached a limit.
	Unavailable bool `json:"unavailable,omitempty"`
}

// Client is the sum of the connections that have the same client id, host and principal. Rates are per second.
type Client struct {
	ID string `json:"id"`
	// OtherIDs marks the sum of a host's disconnected clients that are too many to list. Its ID is empty.
	OtherIDs  bool     `json:"otherIds"`
	Host      string   `json:"host"`
	Principal string   `json:"principal"` // empty if the client has not authenticated
	Software  []string `json:"software"`
	Listeners []string `json:"listeners"`
	Nodes     []int32  `json:"nodes"`

	Connections    int32   `json:"connections"`
	ConnectionRate float64 `json:"connectionRate"` // of new connections
	RequestRate    float64 `json:"requestRate"`
	WriteByteRate  int64   `json:"writeByteRate"`
	ReadByteRate   int64   `json:"readByteRate"`
	ThrottleMs     int64   `json:"throttleMs"`
	IdleMs         int64   `json:"idleMs"` // since the last request

	Writes []Topic `json:"writes"`
	Reads  []Topic `json:"reads"`
	// TopicsTruncated is set if the byte rates include topics for which a broker had no space.
	TopicsTruncated bool    `json:"topicsTruncated"`
	Errors          []Error `json:"errors"` // the latest first
}

// Topic is what a client has written to a topic, or has read from it. Bytes are those of the record batches, as compressed.
type Topic struct {
	Topic    string `json:"topic"`
	ByteRate int64  `json:"byteRate"`
	Bytes    int64  `json:"bytes"`
	IdleMs   int64  `json:"idleMs"`

	// Only writes have these.
	RecordRate float64  `json:"recordRate,omitempty"`
	Records    int64    `json:"records,omitempty"`
	Batches    int64    `json:"batches,omitempty"`
	BatchBytes int64    `json:"batchBytes,omitempty"` // the average
	Acks       []string `json:"acks,omitempty"`
	Codecs     []string `json:"codecs,omitempty"`
}

// Values of Error.Code that are not error codes of Kafka.
const (
	Throttled          = "THROTTLED"
	ConnectionClosed   = "CONNECTION_CLOSED"
	ConnectionRejected = "CONNECTION_REJECTED"
)

// Values of Error.ResourceType.
const (
	OnTopic           = "topic"
	OnGroup           = "group"
	OnTransactionalID = "transactional id"
)

// Error counts the rejections that have the same code, API and resource.
type Error struct {
	Code         string `json:"code"`
	API          string `json:"api"`
	ResourceType string `json:"resourceType"` // empty if there is no resource
	Resource     string `json:"resource"`
	// Reason is that of the latest one. It must name no topic, group or transactional id but Resource, because only that is authorized.
	Reason string `json:"reason"`
	Count  int64  `json:"count"`
	AgeMs  int64  `json:"ageMs"`
	// Named is set for a denial of a resource whose name the client has sent, as opposed to a topic id. Its own principal may then see the error
	// without DESCRIBE on the resource.
	Named bool `json:"named"`
}

// SameKind reports whether two errors are counted together.
func (e *Error) SameKind(other *Error) bool {
	return e.Code == other.Code && e.API == other.API && e.ResourceType == other.ResourceType && e.Resource == other.Resource
}

// Label returns the text that stands for a client id in a table. It quotes an id that could be mistaken for another, or for a placeholder.
func Label(id string, otherIDs bool) string {
	switch {
	case otherIDs:
		return "(other ids)"
	case id == "" || strings.ContainsFunc(id, func(r rune) bool { return r == ' ' || r == '"' || !unicode.IsPrint(r) }):
		return strconv.Quote(id)
	}
	return id
}
