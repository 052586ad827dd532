package rest

import (
	"encoding/json"
	"net/url"

	"google.golang.org/protobuf/proto"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
)

// selectors returns the fields of a modifying request whose omission widens it: to all hosts, to a user's other clients, to the cluster.
func selectors(m proto.Message) map[string]bool {
	switch r := m.(type) {
	case *v1.AlterConfigsRequest:
		return map[string]bool{"name": true}
	case *v1.AddACLsRequest:
		return map[string]bool{"operations": !r.Producer && !r.Consumer, "allowHosts": len(r.AllowPrincipals) > 0, "denyHosts": len(r.DenyPrincipals) > 0}
	case *v1.AlterQuotasRequest:
		ofIP := r.Ip != "" || r.DefaultIp
		return map[string]bool{"user": !ofIP && !r.DefaultUser, "clientId": !ofIP && !r.DefaultClientId}
	case *v1.SetPasswordRequest:
		return map[string]bool{"mechanisms": true}
	}
	return nil
}

// checkEmptySelectors rejects a selector that the query or the body gives as "" or []. The decoded message cannot distinguish that from an
// omitted field. JSON's null counts as omitted.
func checkEmptySelectors(m proto.Message, query url.Values, body []byte) error {
	widens := selectors(m)
	if widens == nil {
		return nil
	}
	var given map[string]json.RawMessage
	if len(body) > 0 {
		if err := json.Unmarshal(body, &given); err != nil {
			return invalid("%v", err)
		}
	}
	isGiven := func(name string) bool { return query.Has(name) || given[name] != nil && string(given[name]) != "null" }
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if widens[f.JSONName()] && !m.ProtoReflect().Has(f) && (isGiven(f.JSONName()) || isGiven(string(f.Name()))) {
			return invalid("%s is empty: give it a value, or omit the field", f.JSONName())
		}
	}
	return nil
}
