package broker

// DeleteTopics (key 20)
//
// Versions: 0-6. Topics are named, or from version 6 on given by id (KIP-516).
//
// Behaviour:
//   - With delete.topic.enable=false every topic gets TOPIC_DELETION_DISABLED, or INVALID_REQUEST before version 3.
//   - A name or id that appears twice is INVALID_REQUEST, once.
//   - Clients can't read the records any more when the response comes; the files are deleted later.

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

func handleDeleteTopics(s *Server, r *request) {
	req := r.req.(*kmsg.DeleteTopicsRequest)
	topics := topicsToDelete(req)
	answers, err := s.deleteTopics(r, req, topics)
	resp := kmsg.NewPtrDeleteTopicsResponse()
	resp.Topics = []kmsg.DeleteTopicsResponseTopic{}
	answered := map[controller.DeleteTopic]bool{}
	for i, t := range topics {
		if answered[t] && t != (controller.DeleteTopic{}) {
			continue
		}
		answered[t] = true
		a := controller.DeleteTopicAnswer{Name: t.Name, ID: t.ID, Err: err}
		if err == nil {
			a = answers[i]
		}
		out := kmsg.NewDeleteTopicsResponseTopic()
		if a.Name != "" || givenByName(req, i) {
			out.Topic = &a.Name
		}
		if a.Name == "" && givenByName(req, i) && err == nil {
			a.Err = kafkaproto.ErrUnknownTopicOrPartition // the empty name is a name, of no topic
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

// givenByName says whether a row has a name and nothing else, be it the empty one.
func givenByName(req *kmsg.DeleteTopicsRequest, row int) bool {
	return req.Version < 6 || req.Topics[row].Topic != nil && req.Topics[row].TopicID == [16]byte{}
}

func (s *Server) deleteTopics(r *request, req *kmsg.DeleteTopicsRequest, topics []controller.DeleteTopic) ([]controller.DeleteTopicAnswer, error) {
	if !s.config.Bool("delete.topic.enable") {
		if req.Version < 3 {
			return nil, kafkaproto.ErrInvalidRequest.With("topic deletion is disabled")
		}
		return nil, kafkaproto.ErrTopicDeletionDisabled
	}
	if len(topics) == 0 {
		return nil, nil
	}
	answers := make([]controller.DeleteTopicAnswer, len(topics))
	var allowed []controller.DeleteTopic
	var rows []int // of allowed topics, in answers
	image := s.quorum.Image()
	for i, t := range topics {
		if denied, refused := refuseDeletion(r, image, t); refused {
			answers[i] = denied
			continue
		}
		if err := r.change(partitionsToDelete(image, t), 5); err != nil {
			answers[i] = controller.DeleteTopicAnswer{Name: t.Name, ID: t.ID, Err: err}
			continue
		}
		allowed, rows = append(allowed, t), append(rows, i)
	}
	if len(allowed) == 0 {
		return answers, nil
	}
	decided, err := submit[[]controller.DeleteTopicAnswer](s, controller.DeleteTopics{Topics: allowed}, req.TimeoutMillis)
	if err == nil && len(decided) != len(allowed) {
		err = kafkaproto.ErrUnknownServerError
	}
	if err != nil {
		return nil, err
	}
	for i, row := range rows {
		answers[row] = decided[i]
	}
	return answers, nil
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

// refuseDeletion checks the right to delete a topic. The name of a topic that is given by its id is told only to who may describe it,
// and whether a topic with a given name exists likewise.
func refuseDeletion(r *request, image *controller.Image, t controller.DeleteTopic) (answer controller.DeleteTopicAnswer, refused bool) {
	name := t.Name
	_, exists := image.Topic(name)
	if name == "" {
		topic, known := image.TopicByID(t.ID)
		if !known {
			return answer, false
		}
		name, exists = topic.Name, true
	}
	err := r.authorizeEither(deleteOnCluster, deleteTopic, name)
	if err == nil {
		return answer, false
	}
	describable := r.may(describeTopic, name)
	switch {
	case !exists && describable:
		return answer, false
	case t.Name == "" && !describable:
		name = ""
	}
	return controller.DeleteTopicAnswer{Name: name, ID: t.ID, Err: err}, true
}
