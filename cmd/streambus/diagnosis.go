package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/operations"
)

// requirements lists what the everyday commands need of a cluster, for the advice in their errors.
var requirements = map[string]struct {
	permissions string
	brokers     bool // see operations.Diagnosis.NeedsBrokers
}{
	"produce":              {"WRITE on the topic, and CREATE if it does not exist", true},
	"consume":              {"READ on the topic, and with --group also on the group", true},
	"topic create":         {"CREATE on the topic or the cluster", true},
	"topic delete":         {"DELETE on the topic", true},
	"topic delete-records": {"DELETE on the topic", true},
	"topic describe":       {"DESCRIBE on the topic", false},
	"topic alter":          {"ALTER on the topic for partitions, and ALTER_CONFIGS for configs", false},
	"partition list":       {"DESCRIBE on the topic", false},
	"partition describe":   {"DESCRIBE on the topic", false},
	"group describe":       {"DESCRIBE on the group and its topics", true},
	"group delete":         {"DELETE on the group", true},
	"group delete-offsets": {"DELETE on the group, and READ on the topics", true},
	"group reset-offsets":  {"READ on the group and its topics, and DELETE on the group to delete an offset", true},
	"config describe":      {"DESCRIBE_CONFIGS on the topic, group or cluster", false},
	"config set":           {"ALTER_CONFIGS on the topic, group or cluster", false},
	"config unset":         {"ALTER_CONFIGS on the topic, group or cluster", false},
	"acl list":             {"DESCRIBE on the cluster", false},
	"acl add":              {"ALTER on the cluster", false},
	"acl remove":           {"ALTER on the cluster", false},
}

// newDiagnosis must be called after resolve.
func (a *app) newDiagnosis(c *cobra.Command, args []string) *operations.Diagnosis {
	needs := requirements[commandName(c)]
	return &operations.Diagnosis{
		Profile: a.connection.usedProfile, Properties: a.connection.properties != "",
		Permissions: needs.permissions, NeedsBrokers: needs.brokers, Topics: possibleTopics(c, args),
		Warn: func(text string) { a.say("warning: " + text) },
	}
}

// possibleTopics returns the values of --topic and the arguments that can be topics, without partitions.
func possibleTopics(c *cobra.Command, args []string) (names []string) {
	top, _, _ := strings.Cut(commandName(c), " ")
	var words []string
	switch {
	case top == "produce", top == "consume", top == "topic", top == "partition":
		words = args
	case top == "config" && len(args) > 0:
		words = args[1:] // after the kind
	}
	if f := c.Flags().Lookup("topic"); f != nil {
		if list, ok := f.Value.(interface{ GetSlice() []string }); ok {
			words = append(list.GetSlice(), words...)
		} else {
			words = append([]string{f.Value.String()}, words...)
		}
	}
	for _, word := range words {
		name, _, _ := strings.Cut(word, ":")
		names = append(names, name)
	}
	return names
}
