package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/kube"
	"github.com/streambus/streambus/internal/text/textfile"
	"github.com/streambus/streambus/security"
)

// declaredTopic is an entry of the chart's value topics. Zero numbers are not declared.
type declaredTopic struct {
	Name                          string
	Partitions, ReplicationFactor int
	Config                        map[string]string
}

// warnOfIgnoredValues reports the declared topics and users that the upgrade will not apply, because the chart only creates them. It also
// records an event, because Argo CD and Flux do not show the output of a hook that succeeds. It never stops the upgrade.
func warnOfIgnoredValues(ctx context.Context, client *kube.Client, target operations.Target, set *kube.StatefulSet, say func(string)) {
	const maxEventBytes = 1024
	ctx, cancel := context.WithTimeout(ctx, 2*preflightRequestTimeout)
	defer cancel()
	warnings, err := ignoredValues(ctx, target, os.Getenv("RELEASE_TOPICS"), os.Getenv("RELEASE_USERS_FILE"))
	if err != nil {
		say("warning: cannot compare the declared topics and users with the cluster: " + operations.Explain(err))
	}
	for _, w := range warnings {
		say("warning: " + w)
	}
	if message := strings.Join(warnings, ". "); message != "" {
		if err := client.Warn(ctx, set, "ValuesNotApplied", strings.ToValidUTF8(message[:min(len(message), maxEventBytes)], "")); err != nil {
			say("warning: cannot record an event: " + operations.Explain(err))
		}
	}
}

func ignoredValues(ctx context.Context, target operations.Target, topicsJSON, usersFile string) ([]string, error) {
	var topics []declaredTopic
	if err := json.Unmarshal([]byte(topicsJSON), &topics); err != nil {
		return nil, fmt.Errorf("RELEASE_TOPICS: %w", err)
	}
	if len(topics) == 0 && usersFile == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, preflightRequestTimeout)
	defer cancel()
	client, err := target.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	warnings, err := differingTopics(ctx, kadm.NewClient(client), topics)
	if err != nil || usersFile == "" {
		return warnings, err
	}
	users, err := missingUsers(ctx, kadm.NewClient(client), usersFile)
	return append(warnings, users...), err
}

func differingTopics(ctx context.Context, admin *kadm.Client, declared []declaredTopic) (warnings []string, _ error) {
	if len(declared) == 0 {
		return nil, nil
	}
	existing, err := admin.ListTopics(ctx)
	if err != nil {
		return nil, err
	}
	for _, want := range declared {
		if !existing.Has(want.Name) {
			continue
		}
		var differences []string
		partitions := existing[want.Name].Partitions
		if want.Partitions != 0 && want.Partitions != len(partitions) {
			differences = append(differences, fmt.Sprintf("%d partitions instead of %d", len(partitions), want.Partitions))
		}
		if replicas := partitions.NumReplicas(); want.ReplicationFactor != 0 && want.ReplicationFactor != replicas {
			differences = append(differences, fmt.Sprintf("%d replicas instead of %d", replicas, want.ReplicationFactor))
		}
		configs, err := differingConfigs(ctx, admin, want)
		if err != nil {
			return warnings, err
		}
		if differences = append(differences, configs...); len(differences) > 0 {
			warnings = append(warnings, fmt.Sprintf("topic %s has %s, and the chart does not change existing topics: use `cli.sh topic alter`",
				want.Name, strings.Join(differences, ", ")))
		}
	}
	return warnings, nil
}

func differingConfigs(ctx context.Context, admin *kadm.Client, want declaredTopic) (differences []string, _ error) {
	if len(want.Config) == 0 {
		return nil, nil
	}
	described, err := admin.DescribeTopicConfigs(ctx, want.Name)
	if err != nil {
		return nil, err
	}
	actual := map[string]string{}
	for _, topic := range described {
		if topic.Err != nil {
			return nil, fmt.Errorf("topic %s: %w", want.Name, topic.Err)
		}
		for _, c := range topic.Configs {
			actual[c.Key] = c.MaybeValue()
		}
	}
	for _, key := range slices.Sorted(maps.Keys(want.Config)) {
		if !strings.EqualFold(strings.ReplaceAll(actual[key], " ", ""), strings.ReplaceAll(want.Config[key], " ", "")) {
			differences = append(differences, fmt.Sprintf("%s=%s instead of %s", key, actual[key], want.Config[key]))
		}
	}
	return differences, nil
}

func missingUsers(ctx context.Context, admin *kadm.Client, file string) (warnings []string, _ error) {
	text, err := textfile.Read(os.ReadFile, file)
	if err != nil {
		return nil, err
	}
	declared, err := security.ParseScramUsers(string(text), func() []byte { return []byte("unused") })
	if err != nil {
		return nil, err
	}
	existing, err := admin.DescribeUserSCRAMs(ctx)
	if err != nil {
		return nil, err
	}
	for _, u := range declared {
		if _, ok := existing[u.Name]; !ok {
			warnings = append(warnings, fmt.Sprintf("user %[1]s does not exist, because the Secret's users are created only at installation: run `cli.sh user add %[1]s`", u.Name))
		}
	}
	return warnings, nil
}
