package ui

// views maps a method and path to its page or form handler. A GET has no side effects; some preview the POST of the same path.
var views = map[string]view{
	"GET /{$}": overview,

	"GET /login":   loginForm,
	"POST /login":  logIn,
	"POST /logout": logOut,

	"GET /oidc/login":    beginOIDCLogin,
	"GET /oidc/callback": finishOIDCLogin,

	"GET /topics":          topics,
	"GET /topics:new":      newTopic,
	"POST /topics":         change(createTopic),
	"POST /topics:delete":  change(deleteTopics),
	"GET /topics/{topic}":  records,
	"POST /topics/{topic}": change(produce),
	"GET /topics/{topic}/records/{partition}/{offset}": record,
	"GET /topics/{topic}/stream":                       streamRecords,
	"GET /topics/{topic}/replay":                       change(replayRecords),
	"POST /topics/{topic}/replay":                      change(replayRecords),
	"GET /topics/{topic}/delete":                       deletionForms,
	"POST /topics/{topic}/delete":                      change(deleteRecords),
	"GET /topics/{topic}/partitions":                   partitions,
	"POST /topics/{topic}/partitions":                  change(addPartitions),
	"GET /topics/{topic}/clients":                      topicClients,
	"GET /topics/{topic}/waiting":                      topicWaiting,
	"GET /topics/{topic}/groups":                       topicGroups,
	"GET /topics/{topic}/configs":                      topicConfigs,
	"GET /topics/{topic}/schema":                       topicSchema,
	"GET /topics/{topic}/iceberg":                      topicIceberg,

	"GET /groups":        groups,
	"GET /group":         group,
	"GET /group/waiting": groupWaiting,
	"GET /group/reset":   resetResult,
	"POST /group:reset":  change(resetGroup),
	"POST /group:delete": change(deleteGroup),

	"GET /group:delete-offsets":  change(deleteOffsets),
	"POST /group:delete-offsets": change(deleteOffsets),

	"GET /clients": clients,
	"GET /client":  clientDetail,

	"GET /schemas":        subjects,
	"GET /schema":         subject,
	"GET /schemas:new":    newSchema,
	"POST /schemas":       change(registerSchema),
	"POST /schema:config": change(configureSchema),
	"POST /schema:delete": change(deleteSchema),

	"GET /brokers":                 brokers,
	"POST /brokers:elect":          change(electLeaders),
	"GET /brokers/{node}":          broker,
	"POST /brokers/{node}/drain":   change(drainBroker),
	"POST /brokers/{node}/undrain": change(undrainBroker),

	"GET /backups":        backups,
	"GET /tiered-storage": tieredStorage,
	"GET /links":          clusterLinks,

	"GET /configs":  configsPage,
	"POST /configs": change(alterConfig),

	"GET /access":               acls,
	"POST /access":              change(addACL),
	"GET /access/remove":        change(removeACL),
	"POST /access/remove":       change(removeACL),
	"GET /access/users":         users,
	"POST /access/users":        change(setPassword),
	"GET /access/users/remove":  change(removeUser),
	"POST /access/users/remove": change(removeUser),
	"GET /access/quotas":        quotas,
	"POST /access/quotas":       change(setQuota),

	"GET /access/quotas/remove":  change(removeQuota),
	"POST /access/quotas/remove": change(removeQuota),
	"GET /access/places":         accessPlaces,

	"GET /audit":                  auditEvents,
	"GET /diagnostics":            slowRequests,
	"GET /diagnostics/metrics":    metrics,
	"GET /diagnostics/listeners":  listeners,
	"GET /diagnostics/production": productionReadiness,
	"GET /diagnostics/log":        logLevels,
	"POST /diagnostics/log":       change(setLogLevel),
	"GET /diagnostics/bundle":     bundleForm,
	"POST /diagnostics/bundle":    collectBundle,

	"GET /transactions":                transactions,
	"GET /transactions/abort":          change(terminate),
	"POST /transactions/abort":         change(terminate),
	"GET /transactions/hanging":        hanging,
	"GET /transactions/hanging/abort":  change(abortHanging),
	"POST /transactions/hanging/abort": change(abortHanging),
}
