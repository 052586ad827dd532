package ui

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/rpc"
)

// users lists the users with SCRAM credentials.
func users(v *visit) error {
	v.access("Users")
	v.Command, v.Curl = command("user", "list"), v.shell.curl("/v1/users")
	found, err := invoke[*v1.ListUsersResponse](v, v1.AccessServiceListUsersProcedure, &v1.ListUsersRequest{})
	if err != nil {
		return err
	}
	v.errors(found.Errors)
	list := v.add("")
	list.Table = &table{Head: head("User", "Mechanism", "Iterations#", ""), Empty: "No SCRAM users."}
	changes := v.allowed().withCluster("ALTER")
	for _, u := range currentPage(v, list.Table, found.Users) {
		remove := cell{}
		if changes {
			remove = cell{Text: "Remove…", To: buildURL("/access/users/remove", "user", u.User)}
		}
		list.Table.Rows = append(list.Table.Rows, []cell{{Text: exactName(u.User), To: buildURL("/access", "principal", u.User)}, text(u.Mechanism), number(u.Iterations), remove})
	}
	if changes {
		v.add("Create a user or change a password").Form = v.passwordForm("", false)
	}
	return nil
}

func (v *visit) passwordForm(user string, replace bool) *form {
	return v.withTicket(&form{To: "/access/users", Post: true, Button: "Set password", Fields: []field{
		{Name: "user", Label: "User", Value: user, Required: true}, {Name: "password", Label: "Password", Kind: "password", Required: true},
		{Name: "replace", Label: "Replace an existing password", Kind: "check", Value: "true", Checked: replace},
	}}, nil)
}

// setPassword plans to give a user a password. It has no preview, which would have to contain the password.
func setPassword(v *visit) (*plan, error) {
	v.access("Users")
	request := &v1.SetPasswordRequest{User: v.get("user"), Password: v.r.PostForm.Get("password")}
	replace := v.get("replace") != ""
	editor := &part{Form: v.passwordForm(request.User, replace)}
	if err := v.checkUserExistence(request.User, replace); err != nil {
		v.include(editor)
		return nil, err
	}
	done := "User " + exactName(request.User) + " created"
	if replace {
		done = "Password of user " + exactName(request.User) + " replaced"
	}
	return &plan{editor: editor, apply: v.calling(v1.AccessServiceSetPasswordProcedure, request), next: "/access/users", done: done}, nil
}

// checkUserExistence keeps a new user from locking out an existing one, and a mistyped name from becoming a user.
func (v *visit) checkUserExistence(user string, expected bool) error {
	found, err := invoke[*v1.ListUsersResponse](v, v1.AccessServiceListUsersProcedure, &v1.ListUsersRequest{Users: []string{user}})
	switch exists := len(found.GetUsers()) > 0; {
	case err != nil && rpc.DetailOf(rpc.Error(err)).Name != "RESOURCE_NOT_FOUND":
		return err
	case exists && !expected:
		return invalid("user %s already exists: choose another name, or select Replace an existing password", exactName(user))
	case !exists && expected:
		return invalid("user %s does not exist: correct the name, or clear Replace an existing password", exactName(user))
	}
	return nil
}

// removeUser plans to delete a user's SCRAM credentials.
func removeUser(v *visit) (*plan, error) {
	v.access("Remove user")
	user := v.exact("user")
	request := &v1.RemoveUsersRequest{Users: []string{user}}
	response, err := dryRun[*v1.UserChanges](v, v1.AccessServiceRemoveUsersProcedure, request)
	if err != nil {
		return nil, err
	}
	v.errors(response.Errors)
	if len(response.Errors) > 0 {
		return nil, nil
	}
	preview := v.add("")
	preview.addLine("", link{"The SCRAM credentials of " + exactName(user) + " will be deleted. ACLs and quotas are kept.", ""})
	v.Command, v.Curl = command("user", "remove", positional(user)), v.shell.curlDelete("/v1/users"+segment(user), "", nil)
	if user == v.User {
		preview.Banner = &banner{warn, "Locks out", "You are logged in as this user."}
	}
	return &plan{
		button: "Remove " + exactName(user), denied: !v.allowed().withCluster("ALTER"), depends: dependencies{}.on("the user's credentials", response.Users),
		apply: v.calling(v1.AccessServiceRemoveUsersProcedure, request), next: "/access/users", done: "User " + exactName(user) + " removed",
	}, nil
}

// quotas lists the quotas of users, client IDs and IP addresses.
func quotas(v *visit) error {
	v.access("Quotas")
	v.Command, v.Curl = command("quota", "list"), v.shell.curl("/v1/quotas")
	found, err := invoke[*v1.ListQuotasResponse](v, v1.AccessServiceListQuotasProcedure, &v1.ListQuotasRequest{})
	if err != nil {
		return err
	}
	list := v.add("")
	list.Table = &table{Head: head("User", "Client ID", "IP address", "Quota", "Value"), Empty: "No quotas."}
	var rows [][]cell
	for _, q := range found.Quotas {
		e := q.Entity
		for _, name := range slices.Sorted(maps.Keys(q.Quotas)) {
			rows = append(rows, []cell{
				quotaOf(e.User, e.DefaultUser), quotaOf(e.ClientId, e.DefaultClientId), quotaOf(e.Ip, e.DefaultIp), text(name),
				configCell(name, strconv.FormatFloat(q.Quotas[name], 'f', -1, 64)),
			})
		}
	}
	list.Table.Rows = currentPage(v, list.Table, rows)
	if v.allowed().withCluster("ALTER_CONFIGS") {
		v.add("Set quota").Form = v.quotaForm()
	}
	return nil
}

// defaultEntity denotes the default quota entity, which applies in the absence of a specific quota.
const defaultEntity = "*"

func quotaOf(name *string, isDefault bool) cell {
	switch {
	case isDefault:
		return text(defaultEntity)
	case name != nil:
		return text(exactName(*name))
	}
	return text("")
}

func (v *visit) quotaForm() *form {
	given := v.r.Form.Get
	return &form{To: "/access/quotas", Post: true, Button: "Set…", Fields: []field{
		{Name: "user", Label: "User (* for default)", Value: given("user")}, {Name: "client", Label: "Client ID (* for default)", Value: given("client")},
		{Name: "ip", Label: "IP address (* for default)", Value: given("ip")},
		{Name: "quota", Label: "Quota", Kind: "choice", Value: given("quota"), Choices: cli.QuotaNames}, {Name: "value", Label: "Value", Value: given("value"), Hint: "Empty to remove"},
	}}
}

// setQuota plans to set or remove a quota.
func setQuota(v *visit) (*plan, error) {
	v.access("Set quota")
	request := &v1.AlterQuotasRequest{}
	words := []string{"quota", "set"}
	for _, part := range []struct {
		field, flag, defaults string
		name                  *string
		all                   *bool
	}{
		{"user", "--user", "--user-defaults", &request.User, &request.DefaultUser}, {"client", "--client", "--client-defaults", &request.ClientId, &request.DefaultClientId},
		{"ip", "--ip", "--ip-defaults", &request.Ip, &request.DefaultIp},
	} {
		switch name := v.get(part.field); name {
		case "":
		case defaultEntity:
			*part.all, words = true, append(words, part.defaults)
		default:
			*part.name, words = name, append(words, part.flag+"="+name)
		}
	}
	quota, value := v.get("quota"), v.get("value")
	if !slices.Contains(cli.QuotaNames, quota) {
		return nil, invalid("unknown quota %.40q", quota)
	}
	if value == "" {
		words[1] = "remove"
		request.Remove, words = []string{quota}, append(words, quota)
	} else {
		n, err := strconv.ParseFloat(value, 64)
		if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
			v.add("").Form = v.quotaForm()
			return nil, invalid("value: %.40q is not a number", value)
		}
		request.Set, words = map[string]float64{quota: n}, append(words, quota+"="+value)
	}
	response, err := dryRun[*v1.AlterQuotasResponse](v, v1.AccessServiceAlterQuotasProcedure, request)
	if err != nil {
		v.add("").Form = v.quotaForm()
		return nil, err
	}
	preview := v.add("")
	var entities []string
	for _, entity := range [][2]string{{"User", "user"}, {"Client ID", "client"}, {"IP address", "ip"}} {
		if name := v.get(entity[1]); name != "" {
			preview.Stats = append(preview.Stats, stat{entity[0], text(name)})
			entities = append(entities, entity[1]+" "+exactName(name))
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
		preview.Table.Rows = append(preview.Table.Rows, []cell{text(c.Name), quotaCell(c.Before), quotaCell(c.Value)})
	}
	done := "set to " + value
	if value == "" {
		done = "removed"
		if !slices.ContainsFunc(response.Changes, func(c *v1.QuotaChange) bool { return c.Before != nil }) {
			preview.addLine("", link{"There is no such quota to remove.", ""})
			v.add("").Form = v.quotaForm()
			return nil, nil
		}
	}
	v.Command, v.Curl = command(words...), v.shell.curlJSON("PATCH", "/v1/quotas", request)
	return &plan{
		button: "Apply change", depends: dependencies{}.on("the current value", response.Changes),
		apply: v.calling(v1.AccessServiceAlterQuotasProcedure, request), next: "/access/quotas",
		done: "Quota " + quota + " of " + strings.Join(entities, " and ") + " " + done,
	}, nil
}
