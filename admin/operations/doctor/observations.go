package doctor

import (
	"net"
	"net/netip"
	"strconv"
	"time"
)

// Endpoint holds all observations of one host and port.
type Endpoint struct {
	Host   string
	Port   int
	Lookup Lookup
	Dials  []Dial  // one for each address, in the resolver's order
	Answer *Answer // nil: no address accepted a connection
}

func (e *Endpoint) String() string { return net.JoinHostPort(e.Host, strconv.Itoa(e.Port)) }

// Lookup is the result of a DNS lookup.
type Lookup struct {
	Literal bool // the host is an address, there was nothing to resolve
	Addrs   []netip.Addr
	Failure Failure // None if there are Addrs
	Err     string
}

// Failure classifies a DNS or connection error by its remedy.
type Failure string

// The classes of failure.
const (
	None        Failure = ""
	NotFound    Failure = "not found"   // the name does not exist
	Refused     Failure = "refused"     // the port is closed
	TimedOut    Failure = "no answer"   // the lookup or connection attempt timed out
	Unreachable Failure = "unreachable" // no route to the host or network
	Failed      Failure = "failed"      // any other error; see Err
)

// Dial is one attempt to connect.
type Dial struct {
	Addr    netip.Addr
	Failure Failure
	Err     string
	Took    time.Duration
}

// Kind is the type of server on a port.
type Kind string

// The kinds of server. Only a Broker is probed further.
const (
	Broker   Kind = "Kafka broker"
	Closes   Kind = "closes the connection"
	Silent   Kind = "never answers"
	HTTP     Kind = "HTTP server"
	Stranger Kind = "not Kafka"
)

// Client is the configuration of the client being diagnosed. The zero value uses plaintext without authentication.
type Client struct {
	TLS         bool
	Insecure    bool   // skips certificate verification
	Certificate bool   // has a client certificate
	Mechanism   string // empty: no SASL authentication
	User        string // may be empty: the user of a token is in the token
}

// Answer is the result of probing a server.
type Answer struct {
	Client   Client
	From     netip.Addr
	Kind     Kind
	First    []byte    // the first bytes from a non-Kafka server
	TLS      *TLS      // nil: plaintext
	OnlyOld  bool      // ApiVersions got a response in version 0, but not in the newest version
	Versions *Versions // nil unless Kind is Broker
	SASL     *SASL     // nil unless the listener requires authentication or the client attempted it
	View     *View     // nil without a Metadata response
	Failure  string    // why there is no View, if neither SASL nor Versions explains it
	Identity Identity
	Imported []Imported
	Services Services // of a bootstrap address

	health *healthResult // nil: not requested, or not supported
}

// Services holds the state of the cluster services that clients need besides topics, if they can be probed without side effects.
type Services struct {
	Coordinator *Coordinator
	Configs     *int16  // error code of DescribeConfigs; nil: not requested, or no response
	Quorum      *Quorum // nil: DescribeQuorum is unsupported, or got no response
}

// Imported is a data directory with segments of Apache Kafka: see kafkaproto.TagDirImported.
type Imported struct {
	Dir                                          string
	Segments, Unchecked, UncheckedBytes, Damaged int64
	Unfinished                                   bool
}

// Quorum is the metadata quorum as its leader describes it.
type Quorum struct {
	Code   int16
	Leader int32 // -1: none
	Timed  bool  // the response includes the voters' last fetch times
	Voters []Voter
}

// Voter is a member of the quorum that votes.
type Voter struct {
	ID    int32
	Heard time.Time // last fetch, by the leader's clock; zero: never
}

// Coordinator is the FindCoordinator result for a nonexistent group.
type Coordinator struct {
	Code   int16
	Member Member
}

// TLS is the result of the TLS handshake, which runs without verification.
type TLS struct {
	Err        string // the handshake failed
	Asked      bool   // the server requested a client certificate
	Unsuitable string // why the client certificate was not sent: it does not match the server's request
	Names      []string
	NotBefore  time.Time
	NotAfter   time.Time
	NameErr    string // host name verification failed
	Trust      Trust  // result of chain verification against the client's CAs, ignoring the leaf's validity period
	TrustErr   string
}

// Trust is why a certificate is not trusted.
type Trust string

// The results of chain verification.
const (
	Trusted          Trust = ""
	UnknownAuthority Trust = "unknown authority"
	SelfSigned       Trust = "self-signed"
	ExpiredAuthority Trust = "expired authority" // or one that is not valid yet
	NotForServers    Trust = "not for servers"
	Untrusted        Trust = "untrusted" // any other error; see TrustErr
)

// Versions is the ApiVersions response.
type Versions struct {
	Asked     int16 // version of the response
	Code      int16 // Kafka's error code
	Ranges    map[int16]Range
	Finalized map[string]int16 // feature -> level
}

// Range is the versions of one API.
type Range struct{ Min, Max int16 }

// best is the newest version both sides know; false if there is none.
func (v *Versions) best(key, own int16) (int16, bool) {
	r, ok := v.Ranges[key]
	n := min(r.Max, own)
	return n, ok && n >= r.Min && n >= 0
}

// SASL is the result of SASL authentication.
type SASL struct {
	State      Login
	Mechanisms []string // the enabled mechanisms, if the broker listed them
	Err        string   // the broker's reason for a rejection
}

// Login is the outcome of authentication.
type Login string

// The authentication outcomes.
const (
	Wanted       Login = "wanted" // required by the broker, but not attempted
	LoggedIn     Login = "logged in"
	NoMechanism  Login = "unknown mechanism"
	LoginRefused Login = "refused"
	LoginUnasked Login = "not wanted" // the listener does not use SASL
)

// View is the cluster as one broker describes it.
type View struct {
	Version    int16 // of Metadata; the controller needs version 1, the cluster ID version 2
	ClusterID  string
	Controller int32 // -1: none, or not reported
	Brokers    []Member
	LeftOut    int // number of brokers beyond maxBrokers, which are not probed
	Partitions int
	Leaderless []string // "topic-partition", the first few
	NoLeader   int      // number of leaderless partitions
	Lagging    []string // partitions with replicas that are not in sync, the first few
	NumLagging int
	Behind     []int32  // the brokers of these replicas
	Lost       []string // partitions whose leader is not among the brokers, the first few
	NumLost    int
	Led        map[int32][]Partition // up to maxLed partitions per leader
	Offsets    bool                  // __consumer_offsets exists
}

// Member is one broker of a View.
type Member struct {
	ID     int32
	Host   string
	Port   int32
	Rack   string
	Fenced bool // registered, but omitted from Metadata responses
}

func (m Member) String() string { return net.JoinHostPort(m.Host, strconv.Itoa(int(m.Port))) }

// Partition identifies a topic partition.
type Partition struct {
	Topic string
	Num   int32
}

// Identity is the result of verifying that an address leads to the expected broker.
type Identity struct {
	Checked bool      // verification was possible
	Match   bool      // it is the expected broker
	Newest  time.Time // the newest timestamp in some partitions it leads; zero: none known
}
