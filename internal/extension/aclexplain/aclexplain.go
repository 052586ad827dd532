// Package aclexplain has the messages of `streambus acl explain`, which the command line and brokers share. It decides nothing:
// broker/explain_acl.go serves the request with the broker's own authorizer. Read aclexplain.go.
package aclexplain

// Request describes an access. Without a principal it is about the caller, with the groups of its login.
type Request struct {
	Principal    string   `json:"principal,omitempty"`
	Groups       []string `json:"groups,omitempty"`
	Host         string   `json:"host,omitempty"` // empty: the caller's address
	Operation    int8     `json:"operation"`      // Kafka's codes
	ResourceType int8     `json:"resourceType"`
	ResourceName string   `json:"resourceName"`
}

// Result is the decision, and the client that it is about.
type Result struct {
	Principal string   `json:"principal"`
	Groups    []string `json:"groups"`
	Host      string   `json:"host"`
	Allowed   bool     `json:"allowed"`
	Reason    string   `json:"reason"`
	ACL       *ACL     `json:"acl,omitempty"`
}

// ACL is the deciding ACL. Its resource type is that of the request, and its permission that of the result.
type ACL struct {
	ResourceName string `json:"resourceName"`
	PatternType  string `json:"patternType"`
	Principal    string `json:"principal"`
	Host         string `json:"host"`
	Operation    int8   `json:"operation"`
}
