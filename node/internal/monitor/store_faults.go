package monitor

import (
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/partition"
)

// maxStoreFaults limits the partitions that a node's status lists with one.
const maxStoreFaults = 100

var storeFaultDetails = map[partition.StoreFault]string{
	partition.AwaitsStore: "the only in-sync replica accepts no writes until it has read the partition's manifest. Repair this node's access to the store, " +
		"or stop the node and elect another replica with `streambus partition elect TOPIC:PARTITION --type unclean`. " +
		"If its log says that the manifest is foreign, fenced or corrupt, put the right one back and restart the node",
	partition.AwaitsStoreUnclean: "the store may have committed records that this unclean leader lacks, so it accepts no writes. Repair its access to the store, " +
		"or give up those records: set remote.log.copy.disable=true, local.retention.ms=-2 and local.retention.bytes=-2 on the topic until writes resume",
	partition.LacksDiskless: "the log has diskless records, but the metadata has an ordinary topic. Set diskless.enable=true again",
	partition.LacksTiering:  "the log has tiered records, but the topic is not tiered. Set remote.storage.enable=true again",
}

// storeFaults returns the partitions whose leader cannot use the object store, and the remedies.
func (s *Sources) storeFaults() (issues []health.PartitionIssue) {
	for _, p := range s.Partitions.Partitions() {
		if fault := partition.StoreFaultOf(p); fault != partition.NoStoreFault && len(issues) < maxStoreFaults {
			issues = append(issues, health.PartitionIssue{Topic: p.TopicName(), Partition: int32(p.ID().Partition), Detail: storeFaultDetails[fault]})
		}
	}
	return issues
}
