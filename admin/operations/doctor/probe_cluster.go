package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// Limits on the data kept for a cluster of any size.
const (
	maxBrokers = 1000
	maxNamed   = 5  // partitions named in one finding
	maxLed     = 20 // partitions queried per broker
)

// fetchMetadata sends Metadata and, if supported, DescribeCluster, and sets a.View.
func (c *conn) fetchMetadata(a *Answer) error {
	req, resp := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrMetadataResponse()
	version, ok := a.Versions.best(keyMetadata, req.MaxVersion())
	if !ok {
		return fmt.Errorf("no common Metadata version")
	}
	req.Version, req.AllowAutoTopicCreation = version, false
	if err := c.request(req, resp); err != nil {
		return err
	}
	if resp.ErrorCode != 0 {
		return fmt.Errorf("answered with %w", kerr.ErrorForCode(resp.ErrorCode))
	}
	v := &View{Version: version, Controller: -1, Led: map[int32][]Partition{}}
	if version >= 1 {
		v.Controller = resp.ControllerID
	}
	if resp.ClusterID != nil {
		v.ClusterID = *resp.ClusterID
	}
	for _, b := range resp.Brokers[:min(len(resp.Brokers), maxBrokers)] {
		v.Brokers = append(v.Brokers, Member{ID: b.NodeID, Host: b.Host, Port: b.Port, Rack: deref(b.Rack)})
	}
	v.LeftOut = len(resp.Brokers) - len(v.Brokers)
	v.addPartitions(resp)
	c.addFenced(a, v)
	slices.Sort(v.Behind)
	slices.SortFunc(v.Brokers, func(x, y Member) int { return int(x.ID) - int(y.ID) })
	a.View = v
	return nil
}

func deref(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func (v *View) addPartitions(resp *kmsg.MetadataResponse) {
	known := map[int32]bool{}
	for _, b := range resp.Brokers {
		known[b.NodeID] = true
	}
	for _, t := range resp.Topics {
		v.Offsets = v.Offsets || deref(t.Topic) == kafkaproto.OffsetsTopic
		for _, p := range t.Partitions {
			v.Partitions++
			topic := deref(t.Topic)
			name := topic + "-" + strconv.Itoa(int(p.Partition))
			v.addLagging(name, p.Replicas, p.ISR)
			switch {
			case p.Leader < 0:
				v.Leaderless, v.NoLeader = appendExample(v.Leaderless, name), v.NoLeader+1
			case !known[p.Leader]:
				v.Lost, v.NumLost = appendExample(v.Lost, name), v.NumLost+1
			case len(v.Led[p.Leader]) < maxLed && p.ErrorCode == 0:
				v.Led[p.Leader] = append(v.Led[p.Leader], Partition{topic, p.Partition})
			}
		}
	}
}

func (v *View) addLagging(name string, replicas, inSync []int32) {
	if len(inSync) >= len(replicas) {
		return
	}
	v.Lagging, v.NumLagging = appendExample(v.Lagging, name), v.NumLagging+1
	for _, id := range replicas {
		if !slices.Contains(inSync, id) && !slices.Contains(v.Behind, id) && len(v.Behind) < maxBrokers {
			v.Behind = append(v.Behind, id)
		}
	}
}

func appendExample(list []string, name string) []string {
	if len(list) < maxNamed {
		list = append(list, name)
	}
	return list
}

// addFenced adds the fenced brokers, which DescribeCluster lists but Metadata omits (KIP-1073). It adds none if the request fails.
func (c *conn) addFenced(a *Answer, v *View) {
	req, resp := kmsg.NewPtrDescribeClusterRequest(), kmsg.NewPtrDescribeClusterResponse()
	version, ok := a.Versions.best(keyDescribeCluster, req.MaxVersion())
	if !ok {
		return
	}
	req.Version, req.EndpointType, req.IncludeFencedBrokers = version, 1, version >= 2
	if err := c.request(req, resp); err != nil || resp.ErrorCode != 0 {
		return
	}
	if v.ClusterID == "" {
		v.ClusterID = resp.ClusterID
	}
	for _, b := range resp.Brokers {
		known := slices.ContainsFunc(v.Brokers, func(m Member) bool { return m.ID == b.NodeID })
		if !known && len(v.Brokers) < maxBrokers {
			v.Brokers = append(v.Brokers, Member{ID: b.NodeID, Host: b.Host, Port: b.Port, Rack: deref(b.Rack), Fenced: b.IsFenced})
		}
	}
}

// identify verifies that this is the expected broker. In order of preference, it uses the IDs in ApiVersions (KIP-1242), the broker's
// configuration, which only that broker serves, or ListOffsets, which only the leader serves. ListOffsets also yields the newest record
// timestamp.
func (c *conn) identify(a *Answer, want *expected) {
	c.probeLedPartitions(a, want)
	if !c.verifyByAPIVersions(a, want) {
		c.verifyByConfig(a, want)
	}
}

// verifyByAPIVersions returns false if no response confirms or refutes the broker's identity.
func (c *conn) verifyByAPIVersions(a *Answer, want *expected) bool {
	if _, ok := a.Versions.best(keyVersions, 5); !ok || a.Versions.Ranges[keyVersions].Max < 5 || want.cluster == "" {
		return false
	}
	resp, err := c.apiVersions(5, want)
	if err != nil || resp.ErrorCode != 0 && resp.ErrorCode != codeRebootstrap {
		return false
	}
	a.Identity.Checked, a.Identity.Match = true, resp.ErrorCode == 0
	return true
}

// verifyUnauthenticated uses a new connection, because a broker accepts only one ApiVersions request before authentication.
func (s *session) verifyUnauthenticated(a *Answer, want *expected) {
	c, err := s.open()
	if err != nil {
		return
	}
	defer c.Close()
	c.verifyByAPIVersions(a, want)
}

func (c *conn) verifyByConfig(a *Answer, want *expected) {
	req, resp := kmsg.NewPtrDescribeConfigsRequest(), kmsg.NewPtrDescribeConfigsResponse()
	version, ok := a.Versions.best(keyDescribeConfigs, req.MaxVersion())
	if !ok {
		return
	}
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType, r.ResourceName, r.ConfigNames = kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(want.node)), []string{"node.id"}
	req.Version, req.Resources = version, append(req.Resources, r)
	if err := c.request(req, resp); err != nil || len(resp.Resources) != 1 {
		return
	}
	if code := resp.Resources[0].ErrorCode; code == 0 || code == codeInvalidRequest {
		a.Identity.Checked, a.Identity.Match = true, code == 0
	}
}

const maxTimestamp = -3 // KIP-734, from ListOffsets version 7

func (c *conn) probeLedPartitions(a *Answer, want *expected) {
	req, resp := kmsg.NewPtrListOffsetsRequest(), kmsg.NewPtrListOffsetsResponse()
	version, ok := a.Versions.best(keyListOffsets, req.MaxVersion())
	if !ok || len(want.led) == 0 || version < 7 {
		return
	}
	req.Version, req.ReplicaID, req.TimeoutMillis = version, -1, int32(c.timeout.Milliseconds())
	for _, p := range want.led {
		t := kmsg.NewListOffsetsRequestTopic()
		part := kmsg.NewListOffsetsRequestTopicPartition()
		part.Partition, part.Timestamp = p.Num, maxTimestamp
		t.Topic, t.Partitions = p.Topic, append(t.Partitions, part)
		if n := len(req.Topics); n > 0 && req.Topics[n-1].Topic == p.Topic {
			req.Topics[n-1].Partitions = append(req.Topics[n-1].Partitions, part)
			continue
		}
		req.Topics = append(req.Topics, t)
	}
	if err := c.request(req, resp); err != nil {
		return
	}
	led, notLed := a.Identity.readResponse(resp)
	if led+notLed > 0 {
		// Leadership may just have moved, so it is a different broker only if it leads none of the partitions.
		a.Identity.Checked, a.Identity.Match = true, led > 0
	}
}

// readResponse records the newest timestamp, and counts the partitions that the broker does and does not lead.
func (i *Identity) readResponse(resp *kmsg.ListOffsetsResponse) (led, notLed int) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			switch p.ErrorCode {
			case 0:
				led++
				if at := time.UnixMilli(p.Timestamp); p.Timestamp > 0 && at.After(i.Newest) {
					i.Newest = at
				}
			case codeNotLeader:
				notLed++
			}
		}
	}
	return led, notLed
}
