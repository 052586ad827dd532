package api

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

// fill sets about two thirds of the fields of v.
func fill(r *rand.Rand, v reflect.Value) {
	if at, ok := v.Addr().Interface().(*time.Time); ok {
		*at = time.UnixMilli(r.Int64N(1 << 40))
		return
	}
	if r.IntN(3) == 0 && v.Kind() != reflect.Struct {
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(r, v.Field(i))
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(r, v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), r.IntN(3), 3))
		for i := range v.Len() {
			fill(r, v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for _, key := range []string{"a", "b"} {
			value := reflect.New(v.Type().Elem()).Elem()
			fill(r, value)
			v.SetMapIndex(reflect.ValueOf(key), value)
		}
	case reflect.String:
		v.SetString([]string{"", "orders", "<é>", "\xff\xfe"}[r.IntN(4)])
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Float64:
		v.SetFloat(r.Float64())
	default:
		v.SetInt(r.Int64N(100) - 20)
	}
}

func TestConvertMatchesJSONRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for _, c := range []struct {
		from any
		to   proto.Message
	}{
		{&operations.ClusterDescription{}, &v1.DescribeClusterResponse{}},
		{&struct {
			Topics operations.TopicList `json:"topics"`
		}{}, &v1.ListTopicsResponse{}},
		{&struct {
			Topics operations.TopicDescriptions `json:"topics"`
		}{}, &v1.DescribeTopicsResponse{}},
		{&struct {
			Partitions operations.PartitionList `json:"partitions"`
		}{}, &v1.DescribePartitionsResponse{}},
		{&struct {
			Groups operations.GroupList `json:"groups"`
		}{}, &v1.ListGroupsResponse{}},
		{&struct {
			Groups operations.GroupDescriptions `json:"groups"`
		}{}, &v1.DescribeGroupsResponse{}},
	} {
		filled := 0
		for range 200 {
			from := reflect.New(reflect.TypeOf(c.from).Elem())
			fill(r, from.Elem())
			direct, byJSON := proto.Clone(c.to), proto.Clone(c.to)
			if err := Convert(from.Interface(), direct); err != nil {
				t.Fatal(err)
			}
			if err := convertJSON(from.Elem(), func(tree any) error { return reader{lenient: true}.message(byJSON.ProtoReflect(), tree) }); err != nil {
				t.Fatal(err)
			}
			if !proto.Equal(direct, byJSON) {
				t.Fatalf("%T: got\n%v\nwant\n%v", c.from, direct, byJSON)
			}
			filled = max(filled, proto.Size(direct))
		}
		if filled < 40 {
			t.Errorf("%T: the largest message has %d bytes", c.from, filled)
		}
	}
}
