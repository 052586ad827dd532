// Package config is the one table of properties: Kafka's broker and topic properties and StreamBus's own, with type,
// default, range, scope and what each does here. Everything that takes or prints a property reads that table: flags,
// server.properties, the environment, CreateTopics, DescribeConfigs, `streambus config print`.
//
// It never opens a file, a socket or a clock: callers hand it text and get typed values. The node drives Load once at
// its start; the controller and the broker call ValidateTopic and (*Config).Topic for each topic.
//
// Read keys.go first (what a row of the table is), then load.go (where a value comes from).
//
// Package icebergconfig parses the topic configs of Iceberg tables.
package config

import (
	"log/slog"
	"sync"
	"sync/atomic"
)

// Origin says where a value came from, in order of precedence from the weakest.
type Origin int

// Where a value came from.
const (
	OriginDefault Origin = iota
	OriginFile
	OriginEnvironment
	OriginSet
	OriginFlag
	OriginCluster // set on all brokers while they run
	OriginBroker  // set on this broker while it runs
)

func (o Origin) String() string {
	return [...]string{"default", "file", "environment", "set", "flag", "cluster", "broker"}[o]
}

// Sources is what Load reads. Nil and empty parts are left out.
type Sources struct {
	Flags    map[string]string // key -> value of command line flags that were given; keys are property names
	Set      []string          // key=value, as given with --set
	Environ  []string          // KEY=value, as os.Environ returns
	File     string            // contents of server.properties, in any encoding that Text knows
	FileName string            // only for messages
	// ReadFile reads the files that configuration providers are asked for. Nil: there are none.
	ReadFile func(name string) ([]byte, error)
	// Hostname is this machine's own name. Empty: localhost.
	Hostname string
	// CanonicalName returns the name under which others know this machine. A listener for clients that is bound to every address
	// advertises it, unless an advertised address is given. Nil: Hostname.
	CanonicalName func() string
	// Variables, if not nil, replaces Variables(Environ), for callers with other naming conventions. Config providers still read Environ.
	Variables []Variable
}

// Warning is something about the sources that does not keep the server from starting.
type Warning struct {
	Key  string
	Text string
}

func (w Warning) String() string { return w.Key + ": " + w.Text }

// Config is a set of checked values: those from the start, which never change, and over them what was set while the broker
// runs (SetDynamic), which the methods that read a property follow at once.
type Config struct {
	values    map[string]value
	providers map[string]provider
	hostname  string
	canonical func() string
	overlay   atomic.Pointer[overlay]
	defaults  atomic.Pointer[topicDefaults] // under the overlay
	derived   sync.Map                      // from a name to its value; see SetDerivedDefault
	level     atomic.Pointer[slog.Level]    // SetLevel's
}

// value is a checked property value: as written, and as parsed.
type value struct {
	text string
	// written is what stood there, if that refers to a provider's value. Messages show it in place of the value.
	written string
	parsed  any // bool, int64, float64, string, []string, Secret; nil for a property that is not set
	origin  Origin
	source  string // "server.properties:12", "--set", "KAFKA_NODE_ID", ...
	isSet   bool
}

// Entry is one property with its effective value, for printing.
type Entry struct {
	Name   string // Key.Name, or that of one listener: listener.name.NAME. and Key.Name
	Key    *Key
	Value  string // "[hidden]" if the key is sensitive and set
	Set    bool   // false: Value is empty because the property has no value
	Origin Origin
	Source string // file and line, name of the variable or flag; empty for defaults
}
