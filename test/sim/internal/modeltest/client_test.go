package modeltest

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const requestTimeoutMillis = 5000

// client sends each request exactly once, in the version that the caller has set. The model must know about every retry.
type client struct {
	id      string
	addrs   []string
	conns   map[endpoint]net.Conn
	down    int32   // the stopped node, or 0
	outside []int32 // during a liveness phase, the brokers outside the core
	turn    int

	gateways *gateways
	gateway  int32 // the node whose gateway listener gets the requests with records, or 0
}

// endpoint is a node's client listener or its gateway listener.
type endpoint struct {
	node    int32
	gateway bool
}

func (c *client) dial(to endpoint) (net.Conn, error) {
	if to.gateway {
		return c.gateways.dial(to.node)
	}
	return net.DialTimeout("tcp", c.addrs[to.node-1], *waitTimeout)
}

func newClient(addrs []string) *client {
	return &client{id: "modeltest", addrs: addrs, conns: map[endpoint]net.Conn{}}
}

func (c *client) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
}

func (c *client) liveNodes() []int32 {
	return slices.DeleteFunc(slices.Clone(nodeIDs), func(id int32) bool { return id == c.down || slices.Contains(c.outside, id) })
}

// destination finds the node that a request goes to.
type destination interface {
	resolve(c *client) (int32, error)
}

type broker int32

func (b broker) resolve(*client) (int32, error) { return int32(b), nil }

type anyBroker struct{}

func (anyBroker) resolve(c *client) (int32, error) {
	c.turn++
	live := c.liveNodes()
	return live[c.turn%len(live)], nil
}

type coordinator struct {
	kind int8
	key  string
}

func groupCoordinator(group string) coordinator    { return coordinator{0, group} }
func transactionCoordinator(id string) coordinator { return coordinator{1, id} }

var anyShareCoordinator = coordinator{2, "any:AAAAAAAAAAAAAAAAAAAAAg:0"}

func (co coordinator) resolve(c *client) (int32, error) {
	req := &kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: co.kind, CoordinatorKeys: []string{co.key}}
	resp, err := send[*kmsg.FindCoordinatorResponse](c, anyBroker{}, req)
	if err != nil {
		return 0, err
	}
	return resp.Coordinators[0].NodeID, kerr.ErrorForCode(resp.Coordinators[0].ErrorCode)
}

// topicPartition as a destination is the partition's leader.
type topicPartition struct {
	name  string
	index int32
}

func (tp topicPartition) String() string { return fmt.Sprintf("%s-%d", tp.name, tp.index) }

func (tp topicPartition) resolve(c *client) (int32, error) {
	state, err := c.partitionMetadata(anyBroker{}, tp)
	if err == nil && state.Leader < 0 {
		err = fmt.Errorf("%v has no leader: replicas %v, ISR %v", tp, state.Replicas, state.ISR)
	}
	return state.Leader, err
}

func (c *client) topicMetadata(from destination, name string) (kmsg.MetadataResponseTopic, error) {
	resp, err := send[*kmsg.MetadataResponse](c, from, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}})
	if err != nil {
		return kmsg.MetadataResponseTopic{}, err
	}
	return resp.Topics[0], kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func (c *client) partitionMetadata(from destination, tp topicPartition) (kmsg.MetadataResponseTopicPartition, error) {
	t, err := c.topicMetadata(from, tp.name)
	if err != nil {
		return kmsg.MetadataResponseTopicPartition{}, err
	}
	for _, p := range t.Partitions {
		if p.Partition == tp.index {
			return p, nil
		}
	}
	return kmsg.MetadataResponseTopicPartition{}, kerr.UnknownTopicOrPartition
}

func send[R kmsg.Response](c *client, to destination, req kmsg.Request) (R, error) {
	resp := req.ResponseKind().(R)
	node, err := to.resolve(c)
	if err != nil {
		return resp, err
	}
	via := c.route(node, kmsg.Key(req.Key()))
	conn := c.conns[via]
	if conn == nil {
		if conn, err = c.dial(via); err != nil {
			return resp, err
		}
		c.conns[via] = conn
	}
	if err := c.roundTrip(conn, req, resp); err != nil {
		conn.Close()
		delete(c.conns, via)
		return resp, fmt.Errorf("%s to node %d: %w", kmsg.NameForKey(req.Key()), via.node, err)
	}
	return resp, nil
}

// call sends a request of whose response only one error code matters.
func call[R kmsg.Response](c *client, to destination, req kmsg.Request, code func(R) int16) error {
	resp, err := send[R](c, to, req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(code(resp))
}

func (c *client) roundTrip(conn net.Conn, req kmsg.Request, resp kmsg.Response) error {
	if err := c.writeRequest(conn, req); err != nil {
		return err
	}
	return readResponse(conn, resp)
}

func (c *client) writeRequest(conn net.Conn, req kmsg.Request) error {
	if err := conn.SetDeadline(time.Now().Add(*waitTimeout)); err != nil {
		return err
	}
	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(c.id))
	_, err := conn.Write(formatter.AppendRequest(nil, req, 0))
	return err
}

func readResponse(conn net.Conn, resp kmsg.Response) error {
	var size uint32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	frame := kbin.Reader{Src: make([]byte, size)}
	if _, err := io.ReadFull(conn, frame.Src); err != nil {
		return err
	}
	frame.Int32() // correlation ID
	if resp.IsFlexible() {
		kmsg.SkipTags(&frame)
	}
	return resp.ReadFrom(frame.Src)
}
