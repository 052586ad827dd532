package controller

import (
	"fmt"
	"strconv"
	"strings"
)

// FeatureRange is the range of levels of a feature that a node supports (KIP-584). The cluster finalizes one level, and
// 0 means disabled.
type FeatureRange struct {
	Name     string
	Min, Max int16
}

// Feature names. All but the last are Kafka's.
const (
	MetadataVersion  = "metadata.version"
	KRaftVersion     = "kraft.version"
	EligibleReplicas = "eligible.leader.replicas.version"
	// GroupVersion enables the consumer group protocol at level 1 (KIP-848).
	GroupVersion = "group.version"
	// ShareVersion enables share groups at level 1 (KIP-932), and their dead-letter queues at level 2 (KIP-1191).
	ShareVersion = "share.version"
	// StreamsVersion enables the broker-side assignment of Kafka Streams tasks at level 1 (KIP-1071).
	StreamsVersion = "streams.version"
	// TransactionVersion enables a producer epoch bump with each transaction at level 2 (KIP-890).
	TransactionVersion = "transaction.version"
	// StreambusVersion determines which events may be written (event_levels.go). A cluster without it is at level 0,
	// that of the first release.
	StreambusVersion = "streambus.version"
)

// newestLevel is the highest level of streambus.version that this release supports. New clusters start at it.
const newestLevel = 10

// ErasureLevel is the first level at which brokers punch holes in their log files. An earlier release would report those as corruption.
const ErasureLevel = 7

// DisklessGatewayLevel is the first level at which gateways use several virtual brokers and shared connections for diskless topics. An
// earlier release would reject both.
const DisklessGatewayLevel = 7

// supportedFeatures lists the features of this release, sorted by name, with the initial level for a new cluster. A
// Kafka feature is listed only if its APIs are implemented, because clients use the features that ApiVersions
// advertises.
var supportedFeatures = []struct {
	FeatureRange
	initial int16
}{
	{FeatureRange{EligibleReplicas, 0, 1}, 1},
	{FeatureRange{GroupVersion, 0, 1}, 1},
	{FeatureRange{KRaftVersion, 0, 1}, 1},
	{FeatureRange{MetadataVersion, oldestMetadataVersion, newestMetadataVersion}, newestMetadataVersion},
	{FeatureRange{ShareVersion, 0, 2}, 2},
	{FeatureRange{StreambusVersion, 0, newestLevel}, newestLevel},
	{FeatureRange{StreamsVersion, 0, 1}, 1},
	{FeatureRange{TransactionVersion, 0, 2}, 2},
}

// firstReleaseFeatures are the features of the first release, which every node supports.
var firstReleaseFeatures = []FeatureRange{{EligibleReplicas, 0, 1}, {KRaftVersion, 0, 1}, {MetadataVersion, oldestMetadataVersion, 30}}

// SupportedFeatures returns the features that this release supports, sorted by name.
func SupportedFeatures() []FeatureRange {
	list := make([]FeatureRange, len(supportedFeatures))
	for i, f := range supportedFeatures {
		list[i] = f.FeatureRange
	}
	return list
}

// FeaturesToRegister returns the value for RegisterBroker.Features. It is nil below level 1 of streambus.version,
// at which a registration cannot store them.
func (img *Image) FeaturesToRegister() []FeatureRange {
	if img.level() == 0 {
		return nil
	}
	return append(SupportedFeatures(), claimsFeature)
}

// rangeOf returns the range of a feature in a list. A missing feature is supported only at level 0 (disabled).
func rangeOf(list []FeatureRange, name string) FeatureRange {
	for _, f := range list {
		if f.Name == name {
			return f
		}
	}
	return FeatureRange{Name: name}
}

// FormatFeatures formats features as a comma-separated list of "name=min-max".
func FormatFeatures(list []FeatureRange) string {
	parts := make([]string, len(list))
	for i, f := range list {
		parts[i] = fmt.Sprintf("%s=%d-%d", f.Name, f.Min, f.Max)
	}
	return strings.Join(parts, ",")
}

// ParseFeatures parses the output of FormatFeatures, and skips malformed elements.
func ParseFeatures(text string) []FeatureRange {
	list := []FeatureRange{}
	for part := range strings.SplitSeq(text, ",") {
		name, levels, _ := strings.Cut(part, "=")
		lowest, highest, _ := strings.Cut(levels, "-")
		low, err1 := strconv.ParseInt(lowest, 10, 16)
		high, err2 := strconv.ParseInt(highest, 10, 16)
		if err1 == nil && err2 == nil {
			list = append(list, FeatureRange{name, int16(low), int16(high)})
		}
	}
	return list
}
