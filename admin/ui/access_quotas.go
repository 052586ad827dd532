package ui

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

// quotas lists the quotas of users, client IDs and IP addresses.
func quotas(v *visit) error {
	v.access("Quotas")
	v.Command, v.Curl = command("quota", "list"), v.shell.curl("/v1/quotas")
	only := v.linkedEntity()
	found, err := invoke[*v1.ListQuotasResponse](v, v1.AccessServiceListQuotasProcedure, &v1.ListQuotasRequest{
		User: only.User, ClientId: only.ClientID, Ip: only.IP, DefaultUser: only.DefaultUser, DefaultClientId: only.DefaultClientID, DefaultIp: only.DefaultIP,
	})
	if err != nil {
		return err
	}
	list := v.add("")
	list.Table = &table{Head: head("User", "Client ID", "IP address", "Quota", "Value", ""), Empty: "No quotas."}
	if only != (operations.QuotaEntity{}) {
		list.addLine("faint", link{"Only some quotas are shown. ", ""}, link{"All quotas", "/access/quotas"})
	}
	changes := v.allowed().withCluster("ALTER_CONFIGS")
	var rows [][]cell
	for _, q := range found.Quotas {
		e := q.Entity
		for _, name := range slices.Sorted(maps.Keys(q.Quotas)) {
			remove := cell{}
			if changes {
				remove = cell{Text: "Remove…", To: buildURL("/access/quotas/remove", append(entityQuery(e), "quota", name)...)}
			}
			rows = append(rows, []cell{
				withProblems(quotaOf(e.GetUser(), e.DefaultUser), operations.QuotaEntity{User: e.GetUser()}.Problems()),
				withProblems(quotaOf(e.GetClientId(), e.DefaultClientId), operations.QuotaEntity{ClientID: e.GetClientId()}.Problems()),
				quotaOf(e.GetIp(), e.DefaultIp), text(name), configCell(name, strconv.FormatFloat(q.Quotas[name], 'f', -1, 64)), remove,
			})
		}
	}
	list.Table.Rows = currentPage(v, list.Table, rows)
	if changes {
		v.add("Set quota").Form = v.quotaForm()
	}
	return nil
}

// defaultEntity denotes the default quota entity, which applies in the absence of a specific quota.
const defaultEntity = "*"

func quotaOf(name string, isDefault bool) cell {
	switch {
	case isDefault:
		return text(defaultEntity)
	case name == defaultEntity:
		return text(strconv.Quote(name))
	}
	return text(exactName(name))
}

// entityQuery returns the parameters of a link to an entity. Unlike the form, they distinguish the default from the name *.
func entityQuery(e *v1.QuotaEntity) []string {
	return slices.Concat([]string{"user", e.GetUser(), "client", e.GetClientId(), "ip", e.GetIp()},
		when(e.DefaultUser, "default", "user"), when(e.DefaultClientId, "default", "client"), when(e.DefaultIp, "default", "ip"))
}

// linkedEntity reads the parameters of entityQuery.
func (v *visit) linkedEntity() operations.QuotaEntity {
	defaults := v.r.Form["default"]
	return operations.QuotaEntity{
		User: v.exact("user"), ClientID: v.exact("client"), IP: v.exact("ip"),
		DefaultUser: slices.Contains(defaults, "user"), DefaultClientID: slices.Contains(defaults, "client"), DefaultIP: slices.Contains(defaults, "ip"),
	}
}

// typedEntity reads the entity of quotaForm.
func (v *visit) typedEntity() (e operations.QuotaEntity) {
	read := func(field string) (name string, isDefault bool) {
		if v.get(field) == defaultEntity {
			return "", true
		}
		return v.get(field), false
	}
	e.User, e.DefaultUser = read("user")
	e.ClientID, e.DefaultClientID = read("client")
	e.IP, e.DefaultIP = read("ip")
	return e
}

func (v *visit) quotaForm() *form {
	given := v.r.Form.Get
	return &form{To: "/access/quotas", Post: true, Button: "Set…", Fields: []field{
		{Name: "user", Label: "User (* for default)", Value: given("user")}, {Name: "client", Label: "Client ID (* for default)", Value: given("client")},
		{Name: "ip", Label: "IP address (* for default)", Value: given("ip")},
		{Name: "quota", Label: "Quota", Kind: "choice", Value: given("quota"), Choices: operations.QuotaNames}, {Name: "value", Label: "Value", Value: given("value"), Hint: "Empty to remove"},
	}}
}

// setQuota plans the change in quotaForm.
func setQuota(v *visit) (*plan, error) {
	v.access("Set quota")
	entity, value := v.typedEntity(), v.get("value")
	var problems operations.NameProblems
	if value != "" {
		problems = entity.Problems()
	}
	p, err := v.planQuota(entity, value, len(problems) > 0)
	if err != nil {
		v.add("").Form = v.quotaForm()
		return nil, err
	}
	p.editor = &part{Heading: "Edit", Folded: true, Form: v.quotaForm()}
	v.warnOfNames(p, problems)
	return p, nil
}

// removeQuota plans to remove a quota of the list.
func removeQuota(v *visit) (*plan, error) {
	v.access("Remove quota")
	p, err := v.planQuota(v.linkedEntity(), "", false)
	if err == nil {
		p.button = "Remove quota"
	}
	return p, err
}

// planQuota previews a new value of the form's quota. An empty one removes it.
func (v *visit) planQuota(e operations.QuotaEntity, value string, force bool) (*plan, error) {
	quota := v.get("quota")
	if !slices.Contains(operations.QuotaNames, quota) {
		return nil, invalid("unknown quota %.40q", quota)
	}
	request := &v1.AlterQuotasRequest{
		User: e.User, ClientId: e.ClientID, Ip: e.IP, DefaultUser: e.DefaultUser, DefaultClientId: e.DefaultClientID, DefaultIp: e.DefaultIP, Force: force,
	}
	verb, argument, done := "remove", quota, "removed"
	if value == "" {
		request.Remove = []string{quota}
	} else {
		n, err := strconv.ParseFloat(value, 64)
		if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
			return nil, invalid("value: %.40q is not a number", value)
		}
		request.Set = map[string]float64{quota: n}
		verb, argument, done = "set", quota+"="+value, "set to "+value
	}
	response, err := dryRun[*v1.AlterQuotasResponse](v, v1.AccessServiceAlterQuotasProcedure, request)
	if err != nil {
		return nil, err
	}
	preview := v.add("")
	var entities []string
	for _, part := range []struct {
		label, kind string
		name        cell
	}{{"User", "user", quotaOf(e.User, e.DefaultUser)}, {"Client ID", "client", quotaOf(e.ClientID, e.DefaultClientID)}, {"IP address", "ip", quotaOf(e.IP, e.DefaultIP)}} {
		if part.name.Text != "" {
			preview.Stats = append(preview.Stats, stat{part.label, part.name})
			entities = append(entities, part.kind+" "+part.name.Text)
		}
	}
	preview.Table = &table{Head: head("Quota", "Current value#", "New value#"), Empty: "No changes."}
	quotaCell := func(n *float64) cell {
		if n == nil {
			return optional(nil)
		}
		c := configCell(quota, strconv.FormatFloat(*n, 'f', -1, 64))
		c.Class = "number"
		return c
	}
	for _, c := range response.Changes {
		preview.Table.addRow(text(c.Name), quotaCell(c.Before), quotaCell(c.Value))
	}
	v.Command = command(slices.Concat([]string{"quota", verb}, flags("--user", e.User), when(e.DefaultUser, "--user-defaults"),
		flags("--client", e.ClientID), when(e.DefaultClientID, "--client-defaults"), flags("--ip", e.IP), when(e.DefaultIP, "--ip-defaults"),
		[]string{argument}, when(force, "--force"))...)
	v.Curl = v.shell.curlJSON("PATCH", "/v1/quotas", request)
	return &plan{
		button: "Apply change", depends: dependencies{}.on("the current value", response.Changes),
		apply: v.calling(v1.AccessServiceAlterQuotasProcedure, request), next: "/access/quotas",
		done: "Quota " + quota + " of " + strings.Join(entities, " and ") + " " + done,
	}, nil
}
