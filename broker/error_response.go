package broker

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// errorResponse builds a response to req with err in every error field. Requests and responses use the same field names
// (Topics, Partitions, Topic, Partition, Name and so on), so reflection can serve all APIs. It is meant for the rare
// failure of a whole request, not for the hot path.
func errorResponse(req kmsg.Request, err error) kmsg.Response {
	resp := req.ResponseKind()
	fillError(reflect.ValueOf(resp).Elem(), reflect.ValueOf(req).Elem(), err)
	switch r := resp.(type) { // APIs whose error responses in Kafka do not mirror the request
	case *kmsg.DescribeUserSCRAMCredentialsResponse: // as many results as users, without their names
		r.Results = make([]kmsg.DescribeUserSCRAMCredentialsResponseResult, len(req.(*kmsg.DescribeUserSCRAMCredentialsRequest).Users))
		for i := range r.Results {
			r.Results[i].ErrorCode, r.Results[i].ErrorMessage = r.ErrorCode, r.ErrorMessage
		}
	case *kmsg.DescribeTransactionsResponse:
		fillElements(reflect.ValueOf(&r.TransactionStates).Elem(), reflect.ValueOf(req.(*kmsg.DescribeTransactionsRequest).TransactionalIDs), err)
	case *kmsg.ShareGroupDescribeResponse:
		fillElements(reflect.ValueOf(&r.Groups).Elem(), reflect.ValueOf(req.(*kmsg.ShareGroupDescribeRequest).GroupIDs), err)
	case *kmsg.DeleteTopicsResponse:
		for _, name := range req.(*kmsg.DeleteTopicsRequest).TopicNames {
			r.Topics = append(r.Topics, kmsg.DeleteTopicsResponseTopic{Topic: &name, ErrorCode: kafkaproto.Code(err), ErrorMessage: kafkaproto.Message(err)})
		}
	case *kmsg.CreateACLsResponse:
		fillElements(reflect.ValueOf(&r.Results).Elem(), reflect.ValueOf(req.(*kmsg.CreateACLsRequest).Creations), err)
	case *kmsg.DeleteACLsResponse:
		fillElements(reflect.ValueOf(&r.Results).Elem(), reflect.ValueOf(req.(*kmsg.DeleteACLsRequest).Filters), err)
	case *kmsg.OffsetFetchResponse:
		trimFailedOffsetFetch(r, req.GetVersion())
	case *kmsg.OffsetDeleteResponse:
		r.Topics = nil
	case *kmsg.DescribeQuorumResponse:
		r.Topics = nil
	case *kmsg.AlterShareGroupOffsetsResponse:
		r.Topics = nil
	case *kmsg.DeleteShareGroupOffsetsResponse:
		r.Topics = nil
	case *kmsg.StreamsGroupHeartbeatResponse:
		r.Status, r.ActiveTasks, r.StandbyTasks, r.WarmupTasks = []kmsg.StreamsGroupHeartbeatResponseStatus{}, nil, nil, nil
	}
	return resp
}

// unsupportedResponse builds an UNSUPPORTED_VERSION response in the known version nearest to the requested one, and
// returns that version. The response is nil if the API key is unknown. If the request cannot be decoded and the
// response has no top-level error field, a placeholder element carries the error.
func unsupportedResponse(key, version int16, body []byte) (kmsg.Response, int16) {
	req := kmsg.RequestForKey(key)
	if req == nil {
		return nil, 0
	}
	respVersion := min(max(version, 0), req.MaxVersion())
	if respVersion == version {
		if decoded, err := kafkaproto.DecodeRequest(key, version, body); err == nil {
			req = decoded
		}
	}
	req.SetVersion(respVersion)
	resp := req.ResponseKind()
	target := reflect.ValueOf(resp).Elem()
	if !fillError(target, reflect.ValueOf(req).Elem(), kafkaproto.ErrUnsupportedVersion) {
		addErrorElement(target)
	}
	return resp, respVersion
}

// fillError sets the error fields of resp, and adds an element for each element of req's array with the same field
// name. It reports whether it set any error field.
func fillError(resp, req reflect.Value, err error) bool {
	found := setError(resp, err)
	for i := range resp.NumField() {
		to, from := resp.Field(i), req.FieldByName(resp.Type().Field(i).Name)
		if from.IsValid() && to.Kind() == reflect.Slice && from.Kind() == reflect.Slice && to.Type().Elem().Kind() == reflect.Struct {
			found = fillElements(to, from, err) || found
		}
	}
	return found
}

// copyNames copies the identifying fields, such as the topic and partition, from a request element to its response
// element.
func copyNames(to, from reflect.Value) {
	for i := range to.NumField() {
		name := to.Type().Field(i).Name
		a, b := from.FieldByName(name), to.Field(i)
		switch {
		case name == "UnknownTags" || !a.IsValid() || a.Kind() == reflect.Slice:
		case a.Type() == b.Type():
			b.Set(a)
		case b.Type() == reflect.PointerTo(a.Type()): // the field is nullable in the response
			p := reflect.New(a.Type())
			p.Elem().Set(a)
			b.Set(p)
		}
	}
}

// maxRepeatedMessages is how many elements of an array get a long error message, which may quote 32 KiB of the request.
const maxRepeatedMessages = 10

func fillElements(to, from reflect.Value, err error) bool {
	found := false
	to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
	for i := range from.Len() {
		if i == maxRepeatedMessages && len(err.Error()) > maxNameBytes {
			err = kafkaproto.ErrorForCode(kafkaproto.Code(err))
		}
		element := to.Index(i)
		setDefault(element)
		if from.Index(i).Kind() == reflect.Struct {
			copyNames(element, from.Index(i))
			found = fillError(element, from.Index(i), err) || found
			continue
		}
		// The request has plain names or numbers where the response has structs. Copy the value to the first field of
		// the same type.
		for j := range element.NumField() {
			if element.Field(j).Type() == from.Index(i).Type() {
				element.Field(j).Set(from.Index(i))
				break
			}
		}
		found = setError(element, err) || found
	}
	return found
}

func setError(v reflect.Value, err error) bool {
	code := v.FieldByName("ErrorCode")
	if !code.IsValid() || code.Kind() != reflect.Int16 {
		return false
	}
	code.SetInt(int64(kafkaproto.Code(err)))
	if message := v.FieldByName("ErrorMessage"); message.IsValid() {
		if text := kafkaproto.Message(err); text != nil && message.Type() == reflect.TypeOf(text) {
			message.Set(reflect.ValueOf(text))
		}
	}
	return true
}

func setDefault(v reflect.Value) {
	if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
		d.Default()
	}
}

// addErrorElement adds one element to v's first array, and recurses until it reaches an element with an error field.
func addErrorElement(v reflect.Value) {
	for i := range v.NumField() {
		f := v.Field(i)
		if f.Kind() != reflect.Slice || f.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		f.Set(reflect.MakeSlice(f.Type(), 1, 1))
		setDefault(f.Index(0))
		if !setError(f.Index(0), kafkaproto.ErrUnsupportedVersion) {
			addErrorElement(f.Index(0))
		}
		return
	}
}
