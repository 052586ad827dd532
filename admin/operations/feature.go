package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Features are the cluster's features (KIP-584), by name.
type Features struct {
	Epoch    int64     `json:"epoch"` // rises with every change of a level; -1: no level was ever set
	Features []Feature `json:"features"`
}

// Feature is a cluster-wide feature flag. Level is its finalized level, which applies to all nodes.
type Feature struct {
	Name  string `json:"name"`
	Level int16  `json:"level"` // 0: off
	Min   int16  `json:"min"`   // the lowest level that every broker supports
	Max   int16  `json:"max"`   // the highest
}

// MetadataVersion is the feature whose levels have the names of Kafka's releases.
const MetadataVersion = "metadata.version"

// firstRelease is the level of the first of metadataReleases.
const firstRelease = 7

var metadataReleases = []string{
	"3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4",
	"3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0", "4.4-IV0", "4.4-IV1", "4.4-IV2",
}

// parseLevel reads a number or, for metadata.version, the name of a release.
func parseLevel(feature, text string) (int16, error) {
	if i := slices.Index(metadataReleases, text); i >= 0 && feature == MetadataVersion {
		return int16(firstRelease + i), nil
	}
	level, err := strconv.ParseInt(text, 10, 16)
	if err == nil && level < 0 {
		err = strconv.ErrRange
	}
	return int16(level), err
}

// DescribeFeatures queries all brokers for their supported features (ApiVersions, key 18). The result is returned even if the error, which
// joins those of brokers that did not respond, is not nil.
func DescribeFeatures(ctx context.Context, t Target) (*Features, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	return describeFeatures(ctx, client)
}

func describeFeatures(ctx context.Context, client *kgo.Client) (*Features, error) {
	var responses []*kmsg.ApiVersionsResponse
	var errs []error
	for _, shard := range client.RequestSharded(ctx, kmsg.NewPtrApiVersionsRequest()) {
		resp, ok := shard.Resp.(*kmsg.ApiVersionsResponse)
		switch {
		case shard.Err != nil:
			errs = append(errs, fmt.Errorf("describe features: broker %d: %w", shard.Meta.NodeID, shard.Err))
		case ok:
			responses = append(responses, resp)
		}
	}
	if len(responses) == 0 {
		return nil, errors.Join(errs...)
	}
	return commonFeatures(responses), errors.Join(errs...)
}

// commonFeatures takes the finalized levels from the response with the highest epoch, and intersects the supported ranges of all brokers.
func commonFeatures(responses []*kmsg.ApiVersionsResponse) *Features {
	newest := slices.MaxFunc(responses, func(a, b *kmsg.ApiVersionsResponse) int {
		return int(a.FinalizedFeaturesEpoch - b.FinalizedFeaturesEpoch)
	})
	list := &Features{Epoch: newest.FinalizedFeaturesEpoch, Features: []Feature{}}
	names := map[string]bool{}
	for _, resp := range responses {
		for _, s := range resp.SupportedFeatures {
			names[s.Name] = true
		}
	}
	for _, f := range newest.FinalizedFeatures {
		names[f.Name] = true
	}
	for name := range names {
		f := Feature{Name: name, Max: -1}
		for _, resp := range responses {
			s := kmsg.ApiVersionsResponseSupportedFeature{Name: name} // at level 0 if the broker does not know it
			if i := slices.IndexFunc(resp.SupportedFeatures, func(s kmsg.ApiVersionsResponseSupportedFeature) bool { return s.Name == name }); i >= 0 {
				s = resp.SupportedFeatures[i]
			}
			f.Min = max(f.Min, s.MinVersion)
			if f.Max < 0 || s.MaxVersion < f.Max {
				f.Max = s.MaxVersion
			}
		}
		if i := slices.IndexFunc(newest.FinalizedFeatures, func(n kmsg.ApiVersionsResponseFinalizedFeature) bool { return n.Name == name }); i >= 0 {
			f.Level = newest.FinalizedFeatures[i].MaxVersionLevel
		}
		list.Features = append(list.Features, f)
	}
	slices.SortFunc(list.Features, func(a, b Feature) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// UpdateFeaturesOptions specifies which levels to set.
type UpdateFeaturesOptions struct {
	Levels    []string // NAME=LEVEL, or for an upgrade NAME alone: the highest level that all brokers support
	Downgrade bool
	Unsafe    bool // downgrade even if that loses metadata
	DryRun    bool
}

// FeatureChanges are the features of an update, in its order.
type FeatureChanges []FeatureChange

// FeatureChange is one feature of an update.
type FeatureChange struct {
	Name   string `json:"name"`
	Before int16  `json:"before"`
	Level  int16  `json:"level"`
	Result string `json:"result"` // changed, unchanged, or (only with DryRun) would change
}

// Upgrade types of UpdateFeatures.
const (
	upgradeFeature         int8 = 1
	downgradeFeature       int8 = 2
	unsafeDowngradeFeature int8 = 3
)

// UpdateFeatures sets levels (UpdateFeatures, key 57): all of them, or none and an error. A dry run has the controller check them.
// Kafka before 4.0 decides on each feature separately, so there the error names the features that it did not set.
func UpdateFeatures(ctx context.Context, t Target, o UpdateFeaturesOptions) (FeatureChanges, error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	now, err := describeFeatures(ctx, client)
	if now == nil {
		return nil, err
	}
	changes, err := o.plan(now)
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.TimeoutMillis, req.ValidateOnly = int32(t.timeout().Milliseconds()), o.DryRun
	for _, c := range changes {
		u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
		u.Feature, u.MaxVersionLevel, u.AllowDowngrade, u.UpgradeType = c.Name, c.Level, o.Downgrade, upgradeFeature
		switch {
		case o.Unsafe:
			u.UpgradeType = unsafeDowngradeFeature
		case o.Downgrade:
			u.UpgradeType = downgradeFeature
		}
		req.FeatureUpdates = append(req.FeatureUpdates, u)
	}
	resp, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kafkaError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("update features: %w", err)
	}
	var errs []error
	for _, result := range resp.Results { // only up to version 1
		if err := kafkaError(result.ErrorCode, result.ErrorMessage); err != nil {
			errs = append(errs, fmt.Errorf("update feature %s: %w", result.Feature, err))
		}
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return changes, nil
}

// plan parses the requested levels.
func (o *UpdateFeaturesOptions) plan(now *Features) (FeatureChanges, error) {
	var changes FeatureChanges
	for _, text := range o.Levels {
		name, level, given := strings.Cut(text, "=")
		c := FeatureChange{Name: name, Result: "unchanged"}
		i := slices.IndexFunc(now.Features, func(f Feature) bool { return f.Name == name })
		if i >= 0 {
			c.Before, c.Level = now.Features[i].Level, now.Features[i].Max
		}
		n, err := parseLevel(name, level)
		switch {
		case name == "", given && err != nil, !given && o.Downgrade:
			return nil, Usagef("%q is not NAME=LEVEL", text)
		case given:
			c.Level = n
		case i < 0:
			return nil, fmt.Errorf("update features: no broker supports %s", name)
		}
		if slices.ContainsFunc(changes, func(other FeatureChange) bool { return other.Name == name }) {
			return nil, Usagef("%s is given twice", name)
		}
		if c.Level != c.Before {
			c.Result = "changed"
			if o.DryRun {
				c.Result = "would change"
			}
		}
		changes = append(changes, c)
	}
	return changes, nil
}
