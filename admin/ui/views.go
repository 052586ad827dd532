package ui

import (
	"strings"
)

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

// entry is an item of the navigation menu. Icon is an SVG path in a 16 by 16 view box.
type entry struct{ Text, To, Icon string }

// Menu returns the navigation menu.
func (p *page) Menu() []entry {
	return []entry{
		{"Overview", "/", "M2 2h5v6H2zM9 2h5v4H9zM2 10h5v4H2zM9 8h5v6H9z"},
		{"Topics", "/topics", "M2 4l6-2 6 2-6 2zM2 8l6 2 6-2M2 12l6 2 6-2"},
		{"Consumer groups", "/groups", "M6 7a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5zM1.500 14v-2a3 3 0 0 1 3-3h3a3 3 0 0 1 3 3v2M11 2.500a2.500 2.500 0 0 1 0 4.500M12 9.200a3 3 0 0 1 2.500 3V14"},
		{"Clients", "/clients", "M2 3h12v8H2zM8 11v3M5 14h6"},
		{"Schemas", "/schemas", "M6 2C2 2 6 8 2 8c4 0 0 6 4 6M10 2c4 0 0 6 4 6-4 0 0 6-4 6"},
		{"Transactions", "/transactions", "M2 5h11l-3-3M14 11H3l3 3"},
		{"Nodes", "/brokers", "M2 2h12v5H2zM2 9h12v5H2zM4.500 4.500h1M4.500 11.500h1"},
		{"Configs", "/configs", "M2 4h7M13 4h1M9 2.500v3h4v-3zM2 12h1M7 12h7M3 10.500v3h4v-3z"},
		{"Tiered storage", "/tiered-storage", "M4.500 13a3 3 0 0 1-.500-5.950 4 4 0 0 1 7.900-.500A3.250 3.250 0 0 1 11.500 13z"},
		{"Backups", "/backups", "M2 2.500h12v3H2zM3 5.500v8h10v-8M6.500 8.500h3"},
		{"Cluster links", "/links", "M6.500 5H4.500a3 3 0 0 0 0 6h2M9.500 5h2a3 3 0 0 1 0 6h-2M5.500 8h5"},
		{"Security", "/access", "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2M8 10v1.500"},
		{"Audit log", "/audit", "M3 2h10v12H3zM5.500 5.500h5M5.500 8h5M5.500 10.500h3"},
		{"Diagnostics", "/diagnostics", "M1.500 8h3l2-5 3 10 2-5h3"},
	}
}

// In reports whether the page belongs to a menu entry.
func (p *page) In(entry string) bool {
	return p.Path == entry || entry != "/" && strings.HasPrefix(p.Path, strings.TrimSuffix(entry, "s"))
}
