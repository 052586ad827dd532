package ui

import (
	"encoding/binary"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/kafkaproto"
)

// coordinatorKeys are Kafka's names for the records of groups, by the versions of their keys. The older kinds are messages of kmsg.
var coordinatorKeys = map[int16]string{
	3: "ConsumerGroupMetadata", 4: "ConsumerGroupPartitionMetadata", 5: "ConsumerGroupMemberMetadata", 6: "ConsumerGroupTargetAssignmentMetadata",
	7: "ConsumerGroupTargetAssignmentMember", 8: "ConsumerGroupCurrentMemberAssignment", 9: "ShareGroupPartitionMetadata", 10: "ShareGroupMemberMetadata",
	11: "ShareGroupMetadata", 12: "ShareGroupTargetAssignmentMetadata", 13: "ShareGroupTargetAssignmentMember", 14: "ShareGroupCurrentMemberAssignment",
	15: "ShareGroupStatePartitionMetadata", 16: "ConsumerGroupRegularExpression", 17: "StreamsGroupMetadata", 18: "StreamsGroupPartitionMetadata",
	19: "StreamsGroupMemberMetadata", 20: "StreamsGroupTargetAssignmentMetadata", 21: "StreamsGroupTargetAssignmentMember",
	22: "StreamsGroupCurrentMemberAssignment", 23: "StreamsGroupTopology",
}

// coordinatorMessage is implemented by kmsg's types for coordinator records.
type coordinatorMessage interface{ ReadFrom([]byte) error }

// coordinatorTrees decodes a record of the group or transaction coordinator. A tree is nil if that part cannot be decoded.
func coordinatorTrees(topic string, key, value []byte) (keyTree, valueTree *treeNode) {
	if len(key) < 2 {
		return nil, nil
	}
	version := int16(binary.BigEndian.Uint16(key))
	var k, v coordinatorMessage
	name := ""
	switch {
	case topic == kafkaproto.TransactionsTopic:
		name, k, v = "TransactionLog", &kmsg.TxnMetadataKey{}, &kmsg.TxnMetadataValue{}
	case topic != kafkaproto.OffsetsTopic:
		return nil, nil
	case version < 2:
		name, k, v = "OffsetCommit", &kmsg.OffsetCommitKey{}, &kmsg.OffsetCommitValue{}
	case version == 2:
		name, k, v = "GroupMetadata", &kmsg.GroupMetadataKey{}, &kmsg.GroupMetadataValue{}
	default:
		return newerKey(version, key), nil
	}
	if k.ReadFrom(key) == nil {
		keyTree = treeOfMessage(k)
		keyTree.Kids = append([]*treeNode{scalar("Type", name)}, keyTree.Kids...)
	}
	if value != nil && v.ReadFrom(value) == nil {
		valueTree = treeOfMessage(v)
	}
	return keyTree, valueTree
}

func newerKey(version int16, key []byte) *treeNode {
	_, group, more, err := format.ReadKey(key)
	name, known := coordinatorKeys[version]
	if err != nil || !known {
		return nil
	}
	n := &treeNode{Kind: "object", Kids: []*treeNode{scalar("Type", name), scalar("Group", group)}}
	if more != "" {
		n.Kids = append(n.Kids, scalar("Key", more))
	}
	return n
}

// treeOfMessage shows the fields of a message of kmsg.
func treeOfMessage(m any) *treeNode {
	b, _ := json.Marshal(m)
	n := treeOfJSON(b)
	n.withoutTags()
	return n
}

// withoutTags removes the fields in which kmsg keeps unknown tagged fields.
func (n *treeNode) withoutTags() {
	kept := n.Kids[:0]
	for _, child := range n.Kids {
		if child.Name != "UnknownTags" {
			child.withoutTags()
			kept = append(kept, child)
		}
	}
	n.Kids = kept
}
