package broker

// DeleteTopics (key 20): deletes topics through the active controller
//
// Versions: 0-6. Topic ids (KIP-516) as an alternative to names from 6.
//
// Behaviour:
//   - With delete.topic.enable=false, every topic gets TOPIC_DELETION_DISABLED, or INVALID_REQUEST before version 3.
//   - A duplicate name or id gets a single entry, with INVALID_REQUEST.
//   - Once the response is sent, clients can no longer read the records. The files are deleted later.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDeleteTopics(s *Server, r *request) {
	req := r.req.(*kmsg.DeleteTopicsRequest)
	topics := topicsToDelete(req)
	results, err := s.deleteTopics(r, req, topics)
	resp := kmsg.NewPtrDeleteTopicsResponse()
	resp.Topics = []kmsg.DeleteTopicsResponseTopic{}
	seen := map[controller.DeleteTopic]bool{}
	for i, t := range topics {
		if seen[t] && t != (controller.DeleteTopic{}) {
			continue
		}
		seen[t] = true
		a := controller.DeleteTopicResult{Name: t.Name, ID: t.ID, Err: err}
		if err == nil {
			a = results[i]
		}
		out := kmsg.NewDeleteTopicsResponseTopic()
		if a.Name != "" || givenByName(req, i) {
			out.Topic = &a.Name
		}
		if a.Name == "" && givenByName(req, i) && err == nil {
			a.Err = kafkaproto.ErrUnknownTopicOrPartition // an empty name counts as an unknown topic, not as a missing name
		}
		out.TopicID, out.ErrorCode, out.ErrorMessage = a.ID, kafkaproto.Code(a.Err), kafkaproto.Message(a.Err)
		resp.Topics = append(resp.Topics, out)
	}
	r.reply(resp)
}

func topicsToDelete(req *kmsg.DeleteTopicsRequest) []controller.DeleteTopic {
	var topics []controller.DeleteTopic
	for _, name := range req.TopicNames {
		topics = append(topics, controller.DeleteTopic{Name: name})
	}
	for i := range req.Topics {
		t := controller.DeleteTopic{ID: req.Topics[i].TopicID}
		if req.Topics[i].Topic != nil {
			t.Name = *req.Topics[i].Topic
		}
		topics = append(topics, t)
	}
	return topics
}

// givenByName reports whether a request entry has a name, which may be empty, and no id.
func givenByName(req *kmsg.DeleteTopicsRequest, index int) bool {
	return req.Version < 6 || req.Topics[index].Topic != nil && req.Topics[index].TopicID == [16]byte{}
}

func (s *Server) deleteTopics(r *request, req *kmsg.DeleteTopicsRequest, topics []controller.DeleteTopic) ([]controller.DeleteTopicResult, error) {
	if !s.config.Bool("delete.topic.enable") {
		if req.Version < 3 {
			return nil, kafkaproto.ErrInvalidRequest.With("topic deletion is disabled")
		}
		return nil, kafkaproto.ErrTopicDeletionDisabled
	}
	if len(topics) == 0 {
		return nil, nil
	}
	results := make([]controller.DeleteTopicResult, len(topics))
	var allowed []controller.DeleteTopic
	var indexes []int // index in results of each allowed topic
	image := s.quorum.Image()
	for i, t := range topics {
		if denied, rejected := checkDeletionACL(r, image, t); rejected {
			results[i] = denied
			continue
		}
		if err := r.recordMutations(partitionsToDelete(image, t), 5); err != nil {
			results[i] = controller.DeleteTopicResult{Name: t.Name, ID: t.ID, Err: err}
			continue
		}
		allowed, indexes = append(allowed, t), append(indexes, i)
	}
	if len(allowed) == 0 {
		return results, nil
	}
	decided, err := submitFor[[]controller.DeleteTopicResult](s, r.requester(), controller.DeleteTopics{Topics: allowed}, req.TimeoutMillis)
	if err == nil && len(decided) != len(allowed) {
		err = kafkaproto.ErrUnknownServerError
	}
	if err != nil {
		return nil, err
	}
	for i, index := range indexes {
		results[index] = decided[i]
	}
	return results, nil
}

// partitionsToDelete counts the partitions of a topic that is named by its name or its id.
func partitionsToDelete(image *controller.Image, t controller.DeleteTopic) int {
	topic, ok := image.Topic(t.Name)
	if t.Name == "" {
		topic, ok = image.TopicByID(t.ID)
	}
	if !ok {
		return 0
	}
	return len(topic.Partitions)
}

// checkDeletionACL authorizes the deletion of a topic, and returns the error result if it is rejected. Only a client
// with DESCRIBE on the topic may learn whether a name exists, or which name belongs to an id.
func checkDeletionACL(r *request, image *controller.Image, t controller.DeleteTopic) (result controller.DeleteTopicResult, rejected bool) {
	name := t.Name
	_, exists := image.Topic(name)
	if name == "" {
		topic, known := image.TopicByID(t.ID)
		if !known {
			return result, false
		}
		name, exists = topic.Name, true
	}
	err := r.authorizeEither(deleteOnCluster, deleteTopic, name)
	if err == nil {
		return result, false
	}
	describable := r.may(describeTopic, name)
	switch {
	case !exists && describable:
		return result, false
	case t.Name == "" && !describable:
		name = ""
	}
	return controller.DeleteTopicResult{Name: name, ID: t.ID, Err: err}, true
}
