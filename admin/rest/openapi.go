package rest

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect/v2"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streambus/streambus/admin/api"
	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// object is a JSON object in the OpenAPI document.
type object = map[string]any

// serveOpenAPI serves a description of all routes, which is generated on the first request.
func serveOpenAPI(specs []connect.Spec) http.HandlerFunc {
	document := sync.OnceValue(func() []byte {
		text, _ := json.Marshal(openAPI(specs)) // all its values are encodable
		return append(text, '\n')
	})
	return func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, document()) }
}

func openAPI(specs []connect.Spec) object {
	d := schemaBuilder{schemas: object{}}
	paths := object{}
	for i := range routes {
		r := &routes[i]
		spec := specs[slices.IndexFunc(specs, func(s connect.Spec) bool { return s.Procedure == r.procedure() })]
		path, ok := paths[r.path].(object)
		if !ok {
			path = object{}
			paths[r.path] = path
		}
		path[strings.ToLower(r.method)] = d.operation(r, descriptor(spec))
	}
	return object{
		"openapi":    "3.1.0",
		"info":       object{"title": "StreamBus", "version": "v1", "description": "The admin API. Names, errors and permissions are those of Apache Kafka."},
		"paths":      paths,
		"components": object{"schemas": d.schemas, "securitySchemes": object{"user": object{"type": "http", "scheme": "basic"}, "token": object{"type": "http", "scheme": "bearer"}}},
		"security":   []object{{}, {"user": []string{}}, {"token": []string{}}},
	}
}

// schemaBuilder generates the schemas of messages on demand.
type schemaBuilder struct{ schemas object }

func (d *schemaBuilder) operation(r *route, m protoreflect.MethodDescriptor) object {
	service, _, _ := strings.Cut(r.call, ".")
	input, output := m.Input(), m.Output()
	o := object{"operationId": strings.NewReplacer("/", "_", ":", "_", "{", "", "}", "").Replace(r.method + r.path), "summary": api.Comment(m), "tags": []string{service}}
	kind := "application/json"
	if m.IsStreamingServer() {
		kind = "application/x-ndjson"
	}
	if r.line != "" {
		output = output.Fields().ByJSONName(r.line).Message()
	}
	if r.body == valueBody { // one record, and its acknowledgement
		input, output = new(v1.Record).ProtoReflect().Descriptor(), new(v1.Acknowledgement).ProtoReflect().Descriptor()
	}
	schema := d.message(output)
	if input.Name() == "ConsumeRequest" { // a consumer's other messages are lines too
		schema = object{"anyOf": []object{schema, d.message(m.Output())}}
	}
	o["responses"] = object{
		"200": object{"description": "Done.", "content": object{kind: object{"schema": schema}}},
		"default": object{"description": "Kafka's error.", "content": object{"application/json": object{"schema": object{
			"type": "object", "properties": object{"error": d.message(new(v1.Error).ProtoReflect().Descriptor())},
		}}}},
	}
	var parameters []object
	for i := range input.Fields().Len() {
		f := input.Fields().Get(i)
		in := "query"
		if slices.Contains(r.inPath(), f.JSONName()) {
			in = "path"
		}
		inBody := r.body == jsonBody || r.body == valueBody && f.Name() == "value" || f.Message() != nil && !f.IsMap()
		if in == "query" && inBody {
			continue
		}
		parameters = append(parameters, object{"name": f.JSONName(), "in": in, "required": in == "path", "description": api.Comment(f), "schema": d.field(f)})
	}
	if parameters != nil {
		o["parameters"] = parameters
	}
	switch r.body {
	case jsonBody:
		o["requestBody"] = object{"content": object{"application/json": object{"schema": d.message(input)}}}
	case valueBody:
		o["requestBody"] = object{"description": "The value of the record.", "content": object{"*/*": object{}}}
	case lineBody, laterBody:
		o["requestBody"] = object{"content": object{"application/x-ndjson": object{"schema": d.message(input)}}}
	}
	return o
}

// message returns a reference to a message's schema.
func (d *schemaBuilder) message(m protoreflect.MessageDescriptor) object {
	switch m.FullName() {
	case "google.protobuf.Timestamp":
		return object{"type": "string", "format": "date-time"}
	case "streambus.v1.PartitionList":
		return d.field(m.Fields().Get(0))
	}
	name := string(m.Name())
	if _, ok := d.schemas[name]; !ok {
		properties := object{}
		d.schemas[name] = object{"type": "object", "properties": properties}
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			schema := d.field(f)
			if comment := api.Comment(f); comment != "" {
				schema["description"] = comment
			}
			properties[f.JSONName()] = schema
		}
	}
	return object{"$ref": "#/components/schemas/" + name}
}

func (d *schemaBuilder) field(f protoreflect.FieldDescriptor) object {
	switch {
	case f.IsMap():
		return object{"type": "object", "additionalProperties": d.value(f.MapValue())}
	case f.IsList():
		return object{"type": "array", "items": d.value(f)}
	}
	return d.value(f)
}

func (d *schemaBuilder) value(f protoreflect.FieldDescriptor) object {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return d.message(f.Message())
	case protoreflect.BoolKind:
		return object{"type": "boolean"}
	case protoreflect.Int32Kind, protoreflect.Int64Kind:
		return object{"type": "integer", "format": f.Kind().String()}
	case protoreflect.DoubleKind:
		return object{"type": "number"}
	case protoreflect.FloatKind:
		return object{"type": []string{"number", "null"}}
	}
	return object{"type": "string"}
}
