package compat

import (
	"encoding/binary"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	securityDisabled    = 54
	rebootstrapRequired = 129
)

// TestMisroutedClientsRebootstrap: KIP-1242.
func TestMisroutedClientsRebootstrap(t *testing.T) {
	parallel(t)
	b := startBroker(t)
	w := openWire(t, b.addr)
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.Version = 9
	known := w.must(t, metadata).(*kmsg.MetadataResponse)
	cluster, node, other := known.ClusterID, known.Brokers[0].NodeID, "another"
	for _, test := range []struct {
		cluster *string
		node    int32
		code    int16
	}{
		{nil, -1, 0}, {cluster, node, 0}, {cluster, -1, invalidRequest}, {nil, node, invalidRequest},
		{cluster, node + 1, rebootstrapRequired}, {&other, node, rebootstrapRequired},
	} {
		req := apiVersions(5)
		req.ClusterID, req.NodeID = test.cluster, test.node
		resp := w.must(t, req).(*kmsg.ApiVersionsResponse)
		if resp.ErrorCode != test.code || (len(resp.ApiKeys) > 0) != (test.code == 0) {
			t.Errorf("node %d: code %d with %d keys, want %d", test.node, resp.ErrorCode, len(resp.ApiKeys), test.code)
		}
	}
}

// TestTooManyElementsCloseTheConnection: a request is within all other limits, but has more elements or tagged fields than Kafka takes.
func TestTooManyElementsCloseTheConnection(t *testing.T) {
	parallel(t)
	b := startBroker(t)
	header := func(key, version int16, rest ...byte) []byte {
		head := binary.BigEndian.AppendUint16(nil, uint16(key))
		head = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(head, uint16(version)), 1)
		return append(append(head, 0xff, 0xff), rest...)
	}
	topics := func(n int) []byte { // Metadata 1: names without a letter
		return append(binary.BigEndian.AppendUint32(header(3, 1), uint32(n)), make([]byte, 2*n)...)
	}
	tags := func(n int) []byte { // ApiVersions 3
		frame := binary.AppendUvarint(header(18, 3, 0, 2, 'a', 2, '1'), uint64(n))
		for tag := range n {
			frame = append(binary.AppendUvarint(frame, uint64(tag+100)), 0)
		}
		return frame
	}
	for name, test := range map[string]struct {
		frame  []byte
		closed bool
	}{
		"an array of 1000001": {topics(1_000_001), true},
		"10000 tagged fields": {tags(10_000), false},
		"10001 tagged fields": {tags(10_001), true},
		"an array of a topic": {topics(1), false},
	} {
		w := openWire(t, b.addr)
		if _, err := w.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(test.frame))), test.frame...)); err != nil {
			t.Fatal(err)
		}
		if _, err := w.readFrame(); (err != nil) != test.closed {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestACLsAreDisabledWithoutAnAuthorizer has the answers that MirrorMaker 2 takes for "no ACLs here".
func TestACLsAreDisabledWithoutAnAuthorizer(t *testing.T) {
	parallel(t)
	w := openWire(t, startBroker(t).addr)
	describe := kmsg.NewPtrDescribeACLsRequest()
	describe.Version, describe.ResourceType, describe.ResourcePatternType, describe.Operation, describe.PermissionType = 3, 1, 1, 1, 1
	if resp := w.must(t, describe).(*kmsg.DescribeACLsResponse); resp.ErrorCode != securityDisabled || resp.ErrorMessage == nil || *resp.ErrorMessage != "No Authorizer is configured on the broker" {
		t.Errorf("DescribeAcls: %+v", resp)
	}
	const none = "No Authorizer is configured."
	create, remove := kmsg.NewPtrCreateACLsRequest(), kmsg.NewPtrDeleteACLsRequest()
	create.Version, remove.Version = 3, 3
	create.Creations = []kmsg.CreateACLsRequestCreation{{ResourceType: 2, ResourceName: "t", ResourcePatternType: 3, Principal: "User:a", Host: "*", Operation: 3, PermissionType: 3}}
	remove.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}
	if r := w.must(t, create).(*kmsg.CreateACLsResponse).Results; len(r) != 1 || r[0].ErrorCode != securityDisabled || *r[0].ErrorMessage != none {
		t.Errorf("CreateAcls: %+v", r)
	}
	if r := w.must(t, remove).(*kmsg.DeleteACLsResponse).Results; len(r) != 1 || r[0].ErrorCode != securityDisabled || *r[0].ErrorMessage != none {
		t.Errorf("DeleteAcls: %+v", r)
	}
}

// TestReassignPartitionsMovesBetweenDirectories has kafka-reassign-partitions plan, begin and verify a move between two directories.
func TestReassignPartitionsMovesBetweenDirectories(t *testing.T) {
	parallel(t)
	b := newBroker(t)
	other := b.dir
	if !againstKafka {
		other = filepath.Join(filepath.Dir(b.dir), "other")
		b.flags = append(b.flags, "--data-dir", b.dir+","+other)
	}
	b.start()
	createTopic(t, b, "moved", 1)
	x := startTools(t, b)
	file := func(name, text string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	out := x.run(t, tool("org.apache.kafka.tools.reassign.ReassignPartitionsCommand --generate --broker-list 1 --topics-to-move-json-file", file("topics", `{"version":1,"topics":[{"topic":"moved"}]}`)))
	if !strings.Contains(out, `"log_dirs":["`+b.dir) {
		t.Errorf("no directory in\n%s", out)
	}
	dir, err := json.Marshal(other)
	if err != nil {
		t.Fatal(err)
	}
	plan := file("plan", `{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[1],"log_dirs":[`+string(dir)+`]}]}`)
	x.run(t, tool("org.apache.kafka.tools.reassign.ReassignPartitionsCommand --execute --reassignment-json-file", plan), "Successfully started partition reassignment for moved-0")
	x.soon(t, tool("org.apache.kafka.tools.reassign.ReassignPartitionsCommand --verify --reassignment-json-file", plan), "Reassignment of replica moved-0-1 completed successfully.")
	x.run(t, tool("org.apache.kafka.tools.reassign.ReassignPartitionsCommand --list"), "No partition reassignments found.")
	away := file("away", `{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[2]}]}`)
	x.refused(t, tool("org.apache.kafka.tools.reassign.ReassignPartitionsCommand --execute --reassignment-json-file", away), "Unknown broker id 2")
}
