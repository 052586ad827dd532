// Package debug sends any request of Kafka's protocol that package kmsg knows. Request and response are JSON. It is for developers of
// clients and brokers, and for requests that no other command sends. It also lists the versions that a broker serves, the fields of
// requests, and the protocol's errors.
//
// A request is sent over a connection of its own, in the given version, even if the broker does not serve that version. A real client would
// hide the details that matter here; it is used only to find the right broker. The package never retries and never changes the request.
//
// Messages are read and written by reflection on kmsg's types (read_json.go, write_json.go). These types do not record which version has
// which field, so fields.go finds that out by encoding. Read request.go first.
package debug
