package kafkatools

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

func featuresTool() *tool {
	updates := []string{"upgrade", "downgrade", "disable"}
	return &tool{
		name: "kafka-features", class: "org.apache.kafka.tools.FeatureCommand", short: "describe, upgrade and downgrade feature levels",
		example:  "--bootstrap-server 127.0.0.1:9092 describe",
		about:    "kafka-features [OPTION]... describe|upgrade|downgrade|disable|version-mapping|feature-dependencies [OPTION]...",
		commands: []string{"describe", "upgrade", "downgrade", "disable", "version-mapping", "feature-dependencies"},
		options: []option{
			bootstrapOption, controllerOption, commandConfig,
			{name: "node-id", with: []string{"describe"}, value: "id", text: "describe: the node to ask."},
			{name: "feature", with: append(updates, "feature-dependencies"), value: "name=level", text: "A feature; for disable, only its name. May be repeated."},
			{name: "metadata", with: []string{"upgrade", "downgrade"}, value: "release", text: "Deprecated: the metadata.version, such as 4.0-IV3."},
			{name: "release-version", with: []string{"upgrade", "downgrade", "version-mapping"}, value: "release", text: "All features of a Kafka release, such as 4.0."},
			{name: "unsafe", with: []string{"downgrade", "disable"}, text: "Downgrade even if that loses metadata."},
			{name: "dry-run", with: updates, text: "Only validate the update."},
		},
		run: runJob(parseFeatures),
		fail: func(c *call, err error) int {
			first, _, _ := strings.Cut(failureText(err), "\n")
			fmt.Fprintln(c.Err, first)
			return 1
		},
	}
}

func parseFeatures(r *optionReader) job {
	g := r.given
	switch {
	case g.has("version-mapping"):
		metadata := parseRelease(r, "release-version")
		name := r.text("release-version", levelName(metadataVersion, metadata))
		return job{run: func(s *session) error { return printVersionMapping(s.out, metadata, name) }}
	case g.has("feature-dependencies"):
		r.require("feature")
		features := g.values["feature"]
		return job{run: func(s *session) error { return printFeatureDependencies(s.out, features) }}
	}
	r.fail(g.requireBootstrap())
	if g.has("describe") {
		node := int32(r.integer("node-id", -1, 32))
		if node < 0 && g.has("node-id") {
			r.fail(terse("Invalid node id %d: must be non-negative.", node))
		}
		return job{"describeFeatures", func(s *session) error { return describeFeatures(s, node) }}
	}
	u := featureUpdate{verb: r.first("upgrade", "downgrade", "disable"), unsafe: g.has("unsafe"), dryRun: g.has("dry-run"), deprecated: g.has("metadata")}
	levels, err := requestedLevels(r, u.verb)
	r.fail(err)
	u.levels = levels
	return job{"updateFeatures", u.run}
}

func describeFeatures(s *session, id int32) error {
	node, done, err := featureNode(s, id)
	if err != nil {
		return err
	}
	defer done()
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "streambus"
	req.ClientSoftwareVersion = "1"
	resp, err := req.RequestWith(s.ctx, node)
	if err != nil {
		return err
	}
	if err := responseError(resp.ErrorCode, nil); err != nil {
		return err
	}
	finalized := map[string]int16{}
	for _, f := range resp.FinalizedFeatures {
		finalized[f.Name] = f.MaxVersionLevel
	}
	epoch := "-"
	if resp.FinalizedFeaturesEpoch >= 0 {
		epoch = fmt.Sprint(resp.FinalizedFeaturesEpoch)
	}
	slices.SortFunc(resp.SupportedFeatures, func(a, b kmsg.ApiVersionsResponseSupportedFeature) int { return strings.Compare(a.Name, b.Name) })
	for _, f := range resp.SupportedFeatures {
		fmt.Fprintf(s.out, "Feature: %-40s  SupportedMinVersion: %-15s  SupportedMaxVersion: %-15s  FinalizedVersionLevel: %-15s  Epoch: %s\n",
			operations.EscapeControl(f.Name), levelName(f.Name, f.MinVersion), levelName(f.Name, f.MaxVersion), levelName(f.Name, finalized[f.Name]), epoch)
	}
	return nil
}

// featureNode returns a node, or any node if id is negative, and a function that closes its connection.
func featureNode(s *session, id int32) (kmsg.Requestor, func(), error) {
	if id < 0 {
		return s, func() {}, nil
	}
	cluster, err := describeCluster(s.ctx, s, s.target.Controllers, false)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(cluster.Brokers, func(node kmsg.DescribeClusterResponseBroker) bool { return node.NodeID == id })
	if i < 0 {
		return nil, nil, terse("Node %d is not available.", id)
	}
	t := s.target
	t.Client = nil
	t.Bootstrap = []string{net.JoinHostPort(cluster.Brokers[i].Host, fmt.Sprint(cluster.Brokers[i].Port))}
	client, err := t.Connect(s.ctx)
	if err != nil {
		return nil, nil, err
	}
	return client.SeedBrokers()[0], client.Close, nil
}

// parseFeatureLevel reads the value of --feature.
func parseFeatureLevel(text string) (string, int16, error) {
	name, number, ok := strings.Cut(text, "=")
	if !ok {
		return "", 0, terse("Can't parse feature=level string %s: equals sign not found.", text)
	}
	number = strings.TrimSpace(number)
	level, err := strconv.ParseInt(number, 10, 16)
	if err != nil {
		return "", 0, terse("Can't parse feature=level string %s: unable to parse %s as a short.", text, number)
	}
	return strings.TrimSpace(name), int16(level), nil
}

// requestedLevels returns the new level of each feature to update.
func requestedLevels(r *optionReader, verb string) (map[string]int16, error) {
	g := r.given
	if g.has("release-version") {
		if g.count("metadata", "feature") > 0 {
			return nil, terse("Can not specify `release-version` with other feature flags.")
		}
		return releaseLevels(parseRelease(r, "release-version"), verb == "downgrade"), nil
	}
	levels := map[string]int16{}
	if g.has("metadata") {
		levels[metadataVersion] = parseRelease(r, "metadata")
	}
	for _, text := range g.values["feature"] {
		name, level, err := text, int16(0), error(nil)
		if !g.has("disable") {
			name, level, err = parseFeatureLevel(text)
		}
		_, twice := levels[name]
		switch {
		case err != nil:
			return nil, err
		case level == 0 && g.has("upgrade"):
			return nil, terse("The upgradeType flag should be set to SAFE_DOWNGRADE or UNSAFE_DOWNGRADE when the provided maxVersionLevel:0 is < 1.")
		case level < 0:
			return nil, terse("Cannot specify a negative version level.")
		case twice:
			return nil, terse("Feature %s was specified more than once.", name)
		case strings.TrimSpace(name) == "":
			return nil, terse("Provided feature can not be empty.")
		}
		levels[name] = level
	}
	if len(levels) == 0 {
		return nil, terse("You must specify at least one feature to %s", verb)
	}
	return levels, nil
}

// Upgrade types of UpdateFeatures.
const (
	featureUpgrade         = 1
	featureDowngrade       = 2
	featureUnsafeDowngrade = 3
)

// featureUpdate is an upgrade, a downgrade or the disabling of features.
type featureUpdate struct {
	verb           string // the subcommand
	levels         map[string]int16
	unsafe, dryRun bool
	deprecated     bool // --metadata was used
}

// send returns the error of each feature. Since Kafka 4.0 an update is atomic, and its response has only one error.
func (u featureUpdate) send(s *session) map[string]error {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.TimeoutMillis = int32(s.target.Timeout.Milliseconds())
	req.ValidateOnly = u.dryRun
	for _, name := range sortedKeys(u.levels) {
		update := kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: name, MaxVersionLevel: u.levels[name], AllowDowngrade: u.verb != "upgrade", UpgradeType: featureDowngrade}
		switch {
		case u.verb == "upgrade":
			update.UpgradeType = featureUpgrade
		case u.unsafe:
			update.UpgradeType = featureUnsafeDowngrade
		}
		req.FeatureUpdates = append(req.FeatureUpdates, update)
	}
	resp, err := req.RequestWith(s.ctx, s)
	if err == nil {
		err = responseError(resp.ErrorCode, resp.ErrorMessage)
	}
	errs := map[string]error{}
	for name := range u.levels {
		errs[name] = err
	}
	if err == nil {
		for _, r := range resp.Results {
			errs[r.Feature] = responseError(r.ErrorCode, r.ErrorMessage)
		}
	}
	return errs
}

func (u featureUpdate) run(s *session) error {
	if u.deprecated {
		fmt.Fprintln(s.out, " `metadata` flag is deprecated and may be removed in a future release.")
	}
	errs := u.send(s)
	succeeded, failed := "was", "Could not"
	if u.dryRun {
		succeeded, failed = "can be", "Can not"
	}
	failures := 0
	for _, name := range sortedKeys(u.levels) {
		target := fmt.Sprintf(" to %d", u.levels[name])
		if u.verb == "disable" {
			target = ""
		}
		if err := errs[name]; err != nil {
			failures++
			fmt.Fprintf(s.out, "%s %s %s%s. %s\n", failed, u.verb, operations.EscapeControl(name), target, operations.EscapeControl(asJava(err).message))
			continue
		}
		fmt.Fprintf(s.out, "%s %s %sd%s.\n", operations.EscapeControl(name), succeeded, u.verb, target)
	}
	if failures > 0 {
		return terse("%d out of %d operation(s) failed.", failures, len(u.levels))
	}
	return nil
}
