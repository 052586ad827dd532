package modeltest

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/testing/faultynet"
)

// Requests between nodes that arrive after their sender has given up and retried, once or twice. The model does not change: a late
// request must have no effect that a client can see.

const lateCheck = "proxy keeps the request"

// delayRequests delays whatever a node sends on the connections that it has dialed. It runs in the background, so it meets the
// markers, verifications, share states, commands, heartbeats and fetches of the following operations.
type delayRequests struct {
	Node      int32
	Listeners string // as in cutLinks
	ResetMs   int    // until the sender's connections are reset
	DeliverMs int    // from then on
	Twice     bool   `json:",omitempty"`
}

func (op *delayRequests) generate(g *generator) {
	*op = delayRequests{g.node(), pick(g, "all", "broker", "cluster"), pick(g, 20, 200, 600), g.IntN(pick(g, 50, 500, 2000)), g.oneIn(2)}
}

func (op *delayRequests) apply(r *run) {
	r.awaitBounce()
	dialed := cutLinks{Listeners: op.Listeners, Drop: "dialed"}
	late := r.hosts.BufferRequests(func(f faultynet.Flow) bool { return dialed.drops(r.hosts, op.Node, f) })
	done := make(chan error, 1)
	r.bounce = done
	go func() {
		time.Sleep(time.Duration(op.ResetMs) * time.Millisecond)
		late.ResetSenders()
		time.Sleep(time.Duration(op.DeliverMs) * time.Millisecond)
		late.Deliver(op.Twice)
		done <- nil
	}()
}

// delayMarker delivers a transaction's marker while the producer's next transaction is open in the same partition.
type delayMarker struct {
	Nodes       []int32 // the coordinator, and the partition's leader
	Producer    int
	First, Next outcome
	Twice       bool `json:",omitempty"`
}

func (op *delayMarker) generate(g *generator) {
	*op = delayMarker{g.nodes(len(nodeIDs))[:2], pick(g, 1, 3, g.producer()), pick(g, committed, aborted), pick(g, committed, aborted), g.oneIn(2)}
}

func (op *delayMarker) apply(r *run) {
	ph := r.beginPhase(conditions{})
	coordinator, leader := op.Nodes[0], op.Nodes[1]
	r.takeLeadership(transactionsPartition, coordinator)
	var partitions []target
	for i, node := range op.Nodes {
		partitions = append(partitions, target{spreadTopic, i})
		r.takeLeadership(r.partition(partitions[i]).topicPartition, node)
	}
	tp := r.newInstance(op.Producer, longTransactionMillis)
	write := func() {
		for _, at := range partitions {
			r.must("transactional write is acknowledged", r.writeTransactional(tp, r.partition(at), "a"))
		}
	}
	verify := func() {
		for _, at := range partitions {
			r.verify(r.partition(at), readOptions{})
		}
	}
	write()
	r.endTransaction(tp, committed) // opens the connection for markers
	r.awaitTransactionComplete(tp)

	write()
	late := r.hosts.BufferRequests(func(f faultynet.Flow) bool {
		return f.From == coordinator && f.To == leader && r.hosts.isReplication(f)
	})
	r.endTransaction(tp, op.First)
	if name := r.topic(spreadTopic).name; !late.Await(*waitTimeout, []byte(name)) { // fetches have topic IDs
		r.failf(lateCheck, "node %d has sent no marker for %s to node %d", coordinator, name, leader)
	}
	late.ResetSenders()
	r.awaitTransactionComplete(tp)

	write()
	late.Deliver(op.Twice)
	verify()
	r.endTransaction(tp, op.Next)
	verify()
	ph.end()
}

// lateTopic is the topic of delayCommand.
const lateTopic = 96

// delayCommand delivers an admin request that a broker has forwarded to the controller, after the client has got an error and has
// gone on. It is a deletion of a topic that has since been created again, or a config that has since been overwritten.
type delayCommand struct {
	Request string // "DeleteTopics" or "IncrementalAlterConfigs"
	TimeOut bool   `json:",omitempty"` // the deletion times out before the connection is reset
	Twice   bool   `json:",omitempty"`
}

func (op *delayCommand) generate(g *generator) {
	*op = delayCommand{pick(g, "DeleteTopics", "IncrementalAlterConfigs"), g.oneIn(2), g.oneIn(2)}
}

func (op *delayCommand) apply(r *run) {
	const property = "max.message.bytes"
	ph := r.beginPhase(conditions{})
	t := r.topic(lateTopic)
	controller := ph.activeController()
	via := broker(without(nodeIDs, controller)[0])
	alter := func(value string) kmsg.Request {
		return &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: property, Value: &value}},
		}}}
	}
	r.await("config is altered", func() error { // opens the connection for commands
		return call(r.client, via, alter("2000000"), func(resp *kmsg.IncrementalAlterConfigsResponse) int16 { return resp.Resources[0].ErrorCode })
	})

	deletes := op.Request == "DeleteTopics"
	req := alter("2000001")
	if deletes {
		req = &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 1000, TopicNames: []string{t.name}}
	}
	late := r.hosts.BufferRequests(func(f faultynet.Flow) bool {
		return f.From == int32(via) && f.To == controller && !r.hosts.isReplication(f)
	})
	responded := make(chan struct{})
	go func() {
		defer close(responded)
		c := newClient(r.addrs)
		defer c.close()
		_, _ = send[kmsg.Response](c, via, req) // whatever the outcome, the requests below supersede it
	}()
	if !late.Await(*waitTimeout, []byte(t.name), t.id[:]) {
		r.failf(lateCheck, "node %d has not forwarded %s to node %d", via, op.Request, controller)
	}
	if deletes && op.TimeOut {
		<-responded
	}
	late.ResetSenders()
	<-responded

	if deletes {
		(&createTopic{lateTopic, nodeIDs, t.config}).apply(r)
		t = r.topic(lateTopic)
	}
	want := map[string]string{property: "2000002"}
	r.setConfigs(kmsg.ConfigResourceTypeTopic, t.name, want)
	r.writePlain(t.partitions[0], "+", nil)
	late.Deliver(op.Twice)
	ph.checkQuorum() // every broker has applied whatever the controller has decided before
	r.checkTopicUnchanged(t, property, want[property])
	r.verify(t.partitions[0], readOptions{})
	ph.end()
}

func (r *run) checkTopicUnchanged(t *topic, property, want string) {
	const check = "late command has no effect"
	r.awaitOnAll(check, func(node broker) error {
		resp, err := send[*kmsg.DescribeConfigsResponse](r.client, node, &kmsg.DescribeConfigsRequest{
			Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name}},
		})
		if err != nil {
			return err
		}
		configs := resp.Resources[0].Configs
		i := slices.IndexFunc(configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == property })
		if i < 0 {
			r.failf(check, "node %d no longer has topic %s (error code %d)", node, t.name, resp.Resources[0].ErrorCode)
		}
		if got := *configs[i].Value; got != want {
			r.failf(check, "node %d reports %s=%s for %s, after %s was acknowledged", node, property, got, t.name, want)
		}
		return nil
	})
}
