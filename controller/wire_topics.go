package controller

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

func codeCreateTopics(c *coder, v *CreateTopics) {
	sliceOf(c, &v.Topics, func(c *coder, t *CreateTopic) {
		c.str(&t.Name)
		c.int32(&t.NumPartitions)
		c.int16(&t.ReplicationFactor)
		sliceOf(c, &t.Assignments, func(c *coder, a *Assignment) {
			c.int32((*int32)(&a.Partition))
			c.ints(&a.Brokers, nil)
		})
		mapOf(c, &t.Configs, (*coder).optional)
	})
	c.bool(&v.ValidateOnly)
	sliceOf(c, &v.IDs, codeTopicID)
	c.uvarint(&v.Seed)
}

func codeTopicID(c *coder, id *kafkaproto.TopicID) { c.uuid((*[16]byte)(id)) }

func codeCreateTopicsResult(c *coder, v *[]CreateTopicResult) {
	sliceOf(c, v, func(c *coder, a *CreateTopicResult) {
		c.str(&a.Name)
		codeTopicID(c, &a.ID)
		c.int32(&a.NumPartitions)
		c.int16(&a.ReplicationFactor)
		mapOf(c, &a.Configs, (*coder).str)
		codeError(c, &a.Err)
	})
}

func codeDeleteTopics(c *coder, v *DeleteTopics) {
	sliceOf(c, &v.Topics, func(c *coder, t *DeleteTopic) {
		c.str(&t.Name)
		codeTopicID(c, &t.ID)
	})
}

func codeDeleteTopicsResult(c *coder, v *[]DeleteTopicResult) {
	sliceOf(c, v, func(c *coder, a *DeleteTopicResult) {
		c.str(&a.Name)
		codeTopicID(c, &a.ID)
		codeError(c, &a.Err)
	})
}

func codeCreatePartitions(c *coder, v *CreatePartitions) {
	sliceOf(c, &v.Topics, func(c *coder, t *CreatePartitionsTopic) {
		c.str(&t.Name)
		c.int32(&t.Count)
		nilable(c, &t.Assignments, func(c *coder, brokers *[]int32) { c.ints(brokers, nil) })
	})
	c.bool(&v.ValidateOnly)
	c.uvarint(&v.Seed)
}

func codeCreatePartitionsResult(c *coder, v *[]CreatePartitionsResult) {
	sliceOf(c, v, func(c *coder, a *CreatePartitionsResult) {
		c.str(&a.Name)
		codeError(c, &a.Err)
	})
}

func codeResource(c *coder, kind *ConfigKind, name *string) {
	n := int16(*kind)
	c.int16(&n)
	if c.reading {
		*kind = ConfigKind(n)
	}
	c.str(name)
}

func codeChangeConfigs(c *coder, v *ChangeConfigs) {
	sliceOf(c, &v.Resources, func(c *coder, r *ChangeConfig) {
		codeResource(c, &r.Kind, &r.Name)
		mapOf(c, &r.Set, (*coder).optional)
		mapOf(c, &r.Append, (*coder).str)
		mapOf(c, &r.Subtract, (*coder).str)
		c.bool(&r.Full)
	})
	c.bool(&v.ValidateOnly)
}

func codeChangeConfigsResult(c *coder, v *[]ChangeConfigsResult) {
	sliceOf(c, v, func(c *coder, a *ChangeConfigsResult) {
		codeResource(c, &a.Resource.Kind, &a.Resource.Name)
		codeError(c, &a.Err)
	})
}

func codeTopicPartition(c *coder, id *kafkaproto.TopicPartition) {
	codeTopicID(c, &id.Topic)
	c.int32((*int32)(&id.Partition))
}

func codeAlterPartition(c *coder, v *AlterPartition) {
	c.int32(&v.BrokerID)
	c.int64(&v.BrokerEpoch)
	sliceOf(c, &v.Partitions, func(c *coder, r *AlterPartitionRow) {
		codeTopicPartition(c, &r.ID)
		c.int32((*int32)(&r.LeaderEpoch))
		c.int32(&r.PartitionEpoch)
		sliceOf(c, &r.ISR, func(c *coder, m *ISRMember) {
			c.int32(&m.ID)
			c.int64(&m.Epoch)
		})
		if c.version >= 1 {
			c.ints(&r.Protectors, nil)
		}
	})
}

func codeAlterPartitionResult(c *coder, v *[]AlterPartitionResult) {
	sliceOf(c, v, func(c *coder, a *AlterPartitionResult) {
		codeTopicPartition(c, &a.ID)
		codeDecidedPartition(c, &a.Partition)
		codeError(c, &a.Err)
	})
}

// The forms of the partition in an AlterPartitionResult.
const (
	partitionAbsent uint64 = iota
	partitionInCommandVersion
	partitionWithISRHistory
)

// codeDecidedPartition lets the controller choose the version. A leader ignores the metadata of a partition epoch that it knows from a
// result, so the result must have the ISR history even if the leader has not yet seen the feature level that enables it.
func codeDecidedPartition(c *coder, p **Partition) {
	form := partitionAbsent
	if *p != nil {
		form = partitionInCommandVersion
		if (*p).hasISRHistory() {
			form = partitionWithISRHistory
		}
	}
	c.uvarint(&form)
	if form > partitionWithISRHistory {
		c.fail("form of a partition")
	}
	if form == partitionAbsent || c.err != nil {
		return
	}
	if c.reading {
		*p = &Partition{}
	}
	version := c.version
	if form == partitionWithISRHistory {
		c.version = isrHistoryVersion
	}
	codePartition(c, *p)
	c.version = version
}

func codeAlterReassignments(c *coder, v *AlterReassignments) {
	sliceOf(c, &v.Partitions, func(c *coder, r *Reassignment) {
		c.str(&r.Topic)
		c.int32((*int32)(&r.Partition))
		nilable(c, &r.Replicas, (*coder).int32)
	})
	c.bool(&v.KeepFactor)
}

func codeReassignmentResults(c *coder, v *[]ReassignmentResult) {
	sliceOf(c, v, func(c *coder, a *ReassignmentResult) { codeError(c, &a.Err) })
}

func codeElectLeaders(c *coder, v *ElectLeaders) {
	c.bool(&v.Unclean)
	nilable(c, &v.Topics, func(c *coder, t *ElectLeadersTopic) {
		c.str(&t.Name)
		sliceOf(c, &t.Partitions, func(c *coder, p *kafkaproto.PartitionID) { c.int32((*int32)(p)) })
	})
}

func codeElectLeadersResult(c *coder, v *[]ElectLeadersResult) {
	sliceOf(c, v, func(c *coder, a *ElectLeadersResult) {
		c.str(&a.Name)
		sliceOf(c, &a.Partitions, func(c *coder, p *ElectedLeader) {
			c.int32((*int32)(&p.Partition))
			codeError(c, &p.Err)
		})
	})
}

// nilable encodes or decodes a list, and preserves the difference between nil and empty.
func nilable[T any](c *coder, v *[]T, each func(*coder, *T)) {
	present := *v != nil
	c.bool(&present)
	switch {
	case present:
		sliceOf(c, v, each)
		if c.reading && *v == nil {
			*v = []T{}
		}
	case c.reading:
		*v = nil
	}
}

// mapOf encodes or decodes a map, in key order. An empty map is decoded as nil.
func mapOf[T any](c *coder, v *map[string]T, each func(*coder, *T)) {
	if !c.reading {
		c.length(len(*v))
		for _, key := range slices.Sorted(maps.Keys(*v)) {
			value := (*v)[key]
			c.str(&key)
			each(c, &value)
		}
		return
	}
	*v = nil
	n := c.length(0)
	for i := 0; i < n && c.err == nil; i++ {
		var key string
		var value T
		c.str(&key)
		each(c, &value)
		if *v == nil {
			*v = map[string]T{}
		}
		(*v)[key] = value
	}
}
