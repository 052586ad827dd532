package kafkaimport

import (
	"errors"
	"slices"

	"github.com/streambus/streambus/controller"
)

// recordFeatures determine which records the coordinators write to their topics. A rollback hands those records to Kafka. The other
// features affect only the cluster metadata, which stays behind.
var recordFeatures = []string{controller.GroupVersion, controller.ShareVersion, controller.StreamsVersion, controller.TransactionVersion}

// RaisedFeatures returns the features whose levels would let coordinators write records that the origin's Kafka may be unable to read.
func RaisedFeatures(origin *controller.Image, levels map[string]int16) []string {
	return slices.DeleteFunc(slices.Clone(recordFeatures), func(name string) bool { return levels[name] <= origin.Features()[name] })
}

// CheckRollback returns an error if a broker's Kafka release cannot read the offsets that StreamBus commits. Their values have version 4,
// on which a coordinator before Kafka 3.5 stops loading its partition.
func (m *Metadata) CheckRollback(broker int32) error {
	const firstOfKafka35 = 9 // metadata.version 3.5-IV0
	b := m.brokers[broker]
	if b == nil || m.features[controller.MetadataVersion] >= firstOfKafka35 {
		return nil
	}
	for _, f := range b.Features { // a newer release may still run at an old level
		if f.Name == controller.MetadataVersion && f.Max >= firstOfKafka35 {
			return nil
		}
	}
	return errors.New("import back needs Kafka 3.5 or later: to return to this Kafka, stop StreamBus and start Kafka, which loses the new records")
}
