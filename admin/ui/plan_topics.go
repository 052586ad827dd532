package ui

import (
	"slices"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
)

// maxNames is the API's limit on the resources of a request, and on the rows of a page.
const maxNames = 1000

// lookUpTopics returns the metadata of the topics that a plan depends on. It omits those that do not exist or that the user may not describe.
func (v *visit) lookUpTopics(names ...string) (map[string]*v1.TopicDescription, dependencies, error) {
	byName := map[string]*v1.TopicDescription{}
	depends := dependencies{}
	for chunk := range slices.Chunk(names, maxNames) {
		found, err := invoke[*v1.DescribeTopicsResponse](v, v1.TopicServiceDescribeTopicsProcedure, &v1.DescribeTopicsRequest{Topics: chunk, MetadataOnly: true})
		if err != nil && !denied(err) && rpc.DetailOf(rpc.Error(err)).Name != "UNKNOWN_TOPIC_OR_PARTITION" {
			return nil, nil, err
		}
		for _, t := range found.GetTopics() {
			byName[t.Name] = t
			depends.onTopic(t.Name, t.Id)
		}
	}
	return byName, depends, nil
}

// dependOnTopics adds one dependency for any number of topics, which keeps a ticket small.
func (v *visit) dependOnTopics(depends dependencies, names []string) error {
	_, each, err := v.lookUpTopics(slices.Compact(names)...)
	depends.on("the topic IDs", each)
	return err
}

// protectedTopics names the content of the topics whose records the console does not change.
var protectedTopics = map[string]string{
	kafkaproto.OffsetsTopic:      "all groups and their committed offsets",
	kafkaproto.TransactionsTopic: "the state of all transactions",
	kafkaproto.ShareGroupsTopic:  "the progress of all share groups",
	topicconfig.Topic:            "all schemas of the schema registry",
}

func checkUnprotected(topics ...string) error {
	for _, name := range topics {
		if content := protectedTopics[name]; content != "" {
			return kafkaproto.ErrPolicyViolation.With("the internal topic %s holds %s, so the console does not make this change: "+
				"if you need it, use the command line", name, content)
		}
	}
	return nil
}

// topicSuggestions returns names for a field that accepts any topic. Without them, the field still works.
func (v *visit) topicSuggestions() (names []string) {
	found, _ := invokeWithTimeout[*v1.ListTopicsResponse](v, v1.TopicServiceListTopicsProcedure, &v1.ListTopicsRequest{PageSize: maxNames, UserTopicsFirst: true})
	for _, t := range found.GetTopics() {
		names = append(names, t.Name)
	}
	return names
}
