package rest

// route maps an HTTP method and path to an RPC.
type route struct {
	method, path string
	// call is the service, without "Service", and the method.
	call string
	body body
	// line is the response field that each line of a stream contains. If it is empty, a line is the whole message.
	line string
}

// body is the kind of request body that a route accepts.
type body int

const (
	noBody    body = iota
	jsonBody       // fields of the request
	valueBody      // the raw value of a record
	lineBody       // a stream: a line for each request; fields of the query are in each
	laterBody      // a stream: the query is the first request, and each line is a further one
)

// routes has a row for every call, in the order of the documentation. In a path {x} is the field x. Fields that are not in the path are in
// the query, or else in the body.
var routes = []route{
	{"GET", "/v1/cluster", "Cluster.DescribeCluster", noBody, ""},
	{"GET", "/v1/listeners:check", "Cluster.CheckListeners", noBody, ""},
	{"GET", "/v1/features", "Cluster.DescribeFeatures", noBody, ""},
	{"PATCH", "/v1/features", "Cluster.UpdateFeatures", jsonBody, ""},

	{"GET", "/v1/health", "Health.GetHealth", noBody, ""},
	{"GET", "/v1/nodes/{node}/restart-check", "Health.CheckRestart", noBody, ""},
	{"GET", "/v1/production-readiness", "Production.CheckProduction", noBody, ""},
	{"GET", "/v1/links", "Health.ListLinks", noBody, ""},
	{"POST", "/v1/nodes/{node}/drain", "Broker.DrainBroker", jsonBody, ""},
	{"DELETE", "/v1/nodes/{node}/drain", "Broker.UndrainBroker", noBody, ""},

	{"GET", "/v1/topics", "Topic.ListTopics", noBody, ""},
	{"POST", "/v1/topics", "Topic.CreateTopic", jsonBody, ""},
	{"GET", "/v1/topics/{topics}", "Topic.DescribeTopics", noBody, ""},
	{"PATCH", "/v1/topics/{topic}", "Topic.AlterTopic", jsonBody, ""},
	{"DELETE", "/v1/topics/{topics}", "Topic.DeleteTopics", noBody, ""},
	{"GET", "/v1/topics/{topic}/partitions", "Topic.DescribePartitions", noBody, ""},
	{"GET", "/v1/topics/{topic}/producers", "Topic.ListProducers", noBody, ""},
	{"GET", "/v1/topics/{topic}/waiting", "Waiting.ListWaitingRecords", noBody, ""},
	{"POST", "/v1/partitions:elect", "Topic.ElectLeaders", jsonBody, ""},
	{"GET", "/v1/iceberg", "Iceberg.GetIcebergStatus", noBody, ""},
	{"POST", "/v1/topics/{topic}/iceberg:new-table", "IcebergTable.CreateIcebergTable", jsonBody, ""},
	{"POST", "/v1/topics/{topic}/iceberg:replay", "IcebergTable.ReplayIcebergDeadLetters", noBody, ""},
	{"POST", "/v1/topics/{topic}/iceberg:take-over", "IcebergTable.TakeOverIcebergTable", noBody, ""},

	{"GET", "/v1/topics/{topic}/records", "Record.Read", noBody, "record"},
	{"GET", "/v1/topics/{topic}/records:search", "Search.Search", noBody, ""},
	{"POST", "/v1/topics/{topic}/records", "Record.Produce", valueBody, ""},
	{"POST", "/v1/records", "Record.ProduceStream", lineBody, ""},
	{"GET", "/v1/topics/{topic}/batches", "Record.ReadBatches", noBody, "batch"},
	{"POST", "/v1/batches", "Record.ProduceBatches", lineBody, ""},
	{"POST", "/v1/topics/{topic}/records:delete", "Record.DeleteRecords", jsonBody, ""},
	{"POST", "/v1/groups/{group}/records", "Record.Consume", laterBody, "record"},
	{"POST", "/v1/groups/{group}/records:poll", "Cursor.Poll", noBody, "record"},

	{"GET", "/v1/groups", "Group.ListGroups", noBody, ""},
	{"GET", "/v1/groups/{groups}", "Group.DescribeGroups", noBody, ""},
	{"GET", "/v1/groups/{group}/waiting", "Waiting.ListBackoffRecords", noBody, ""},
	{"DELETE", "/v1/groups/{groups}", "Group.DeleteGroups", noBody, ""},
	{"POST", "/v1/groups/{group}/offsets:reset", "Group.ResetOffsets", jsonBody, ""},
	{"POST", "/v1/groups/{group}/offsets:delete", "Group.DeleteOffsets", jsonBody, ""},

	{"GET", "/v1/configs/{kind}", "Config.DescribeConfigs", noBody, ""},
	{"GET", "/v1/configs/{kind}/{names}", "Config.DescribeConfigs", noBody, ""},
	{"GET", "/v1/configs:diff", "Config.DiffConfigs", noBody, ""},
	{"PATCH", "/v1/configs/{kind}", "Config.AlterConfigs", jsonBody, ""},
	{"PATCH", "/v1/configs/{kind}/{name}", "Config.AlterConfigs", jsonBody, ""},

	{"GET", "/v1/acls", "Access.ListACLs", noBody, ""},
	{"GET", "/v1/operations", "Access.ListOperations", noBody, ""},
	{"POST", "/v1/acls", "Access.AddACLs", jsonBody, ""},
	{"DELETE", "/v1/acls", "Access.RemoveACLs", noBody, ""},
	{"GET", "/v1/users", "Access.ListUsers", noBody, ""},
	{"PUT", "/v1/users/{user}", "Access.SetPassword", jsonBody, ""},
	{"DELETE", "/v1/users/{users}", "Access.RemoveUsers", noBody, ""},
	{"GET", "/v1/quotas", "Access.ListQuotas", noBody, ""},
	{"PATCH", "/v1/quotas", "Access.AlterQuotas", jsonBody, ""},

	{"GET", "/v1/clients", "Client.ListClients", noBody, ""},

	{"GET", "/v1/transactions", "Transaction.ListTransactions", noBody, ""},
	{"GET", "/v1/transactions/{transactionalIds}", "Transaction.DescribeTransactions", noBody, ""},
	{"GET", "/v1/transactions:hanging", "Transaction.FindHangingTransactions", noBody, ""},
	{"POST", "/v1/transactions:abort", "Transaction.AbortTransaction", jsonBody, ""},
	{"POST", "/v1/transactions:terminate", "Transaction.TerminateTransactions", jsonBody, ""},

	{"GET", "/v1/metrics", "Telemetry.ListMetrics", noBody, ""},
	{"GET", "/v1/history", "Telemetry.ReadHistory", noBody, ""},
	{"GET", "/v1/requests:slow", "Telemetry.ListSlowRequests", noBody, ""},
	{"GET", "/v1/audit", "Telemetry.ListAuditEvents", noBody, ""},
	{"GET", "/v1/bundle", "Bundle.CollectBundle", noBody, ""},
}
