package settings

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
)

// Password is the name of the setting for the default user's password. A node declares a prefix of
// the password's hash, and the Storage loads the rules of the stored default user.
const Password = "requirepass"

// Restoring is declared by the process that restores a node. Its settings need not be those of the node.
const Restoring = "restoring"

// RecordKey is the meta store entry that holds the record.
const RecordKey = meta.SettingsKey

// record is the stored form of the cluster's settings.
type record struct {
	// Nodes holds the declarations by node ID.
	Nodes map[string]Values `json:"nodes"`
	// Agreed holds, for each shared setting, the last value that all members declared.
	Agreed Values `json:"agreed"`
	// Set holds the values of Service.Set, for the settings without a Storage.
	Set Values `json:"set"`
	// Protected is set once a node declares a password. It is never cleared, so that a
	// lost setting opens no node. A stored default user takes precedence.
	Protected bool `json:"protected,omitempty"`
	// Exempt lists the nodes that were members before Protected was set, and have had no password
	// since. They keep serving clients without one.
	Exempt []string `json:"exempt,omitempty"`
}

func decodeRecord(value []byte) (record, error) {
	r := record{Nodes: map[string]Values{}, Agreed: Values{}, Set: Values{}}
	if len(value) == 0 {
		return r, nil
	}
	if err := json.Unmarshal(value, &r); err != nil {
		return r, fmt.Errorf("%w: cannot decode the metadata entry %q: %w", router.ErrFault, RecordKey, err)
	}
	return r, nil
}

// StoredValues returns the values of Service.Set in a stored record. Settings with a Storage are not among them.
// protected reports whether the cluster requires that its nodes have a password.
func StoredValues(value []byte) (values Values, protected bool, err error) {
	r, err := decodeRecord(value)
	return r.Set, r.Protected, err
}

// ProtectedRecord returns the stored record of a cluster in which no node has declared its settings yet, and
// every node must have a password.
func ProtectedRecord() []byte {
	r := record{Nodes: map[string]Values{}, Agreed: Values{}, Set: Values{}, Protected: true}
	return r.encode()
}

// encode returns the same bytes for equal records.
func (r *record) encode() []byte {
	value, _ := json.Marshal(r) // Strings and booleans cannot fail.
	return value
}

// declaration is what one node adds to the record.
type declaration struct {
	node     string
	values   Values
	founding bool // see Deps.Founding
}

// declare adds a declaration, drops those of removed nodes, and updates what follows from them. It
// is idempotent.
func (r *record) declare(d declaration, state *placement.State, settings []Setting) {
	_, known := r.Nodes[d.node]
	d.founding = d.founding && !known
	r.Nodes[d.node] = d.values
	left := func(id string) bool { return state.Node(id) != nil && state.Node(id).Status == placement.Left }
	maps.DeleteFunc(r.Nodes, func(id string, _ Values) bool { return left(id) })
	r.Exempt = slices.DeleteFunc(r.Exempt, left)
	members := state.Members()
	r.updateProtection(d, members)
	for i := range settings {
		if !settings[i].Local {
			r.updateAgreement(&settings[i], d, members)
		}
	}
}

func (r *record) updateProtection(d declaration, members []string) {
	hasPassword := func(id string) bool { return r.Nodes[id][Password] != "" }
	switch {
	case hasPassword(d.node) && !r.Protected && !d.founding:
		r.Protected, r.Exempt = true, slices.DeleteFunc(slices.Clone(members), hasPassword)
	case hasPassword(d.node):
		r.Protected, r.Exempt = true, slices.DeleteFunc(r.Exempt, hasPassword)
	}
}

// isNewPassword reports whether a password differs from the one that a node has declared, or for a new node from those of all others.
func (r *record) isNewPassword(node, password string) bool {
	if previous, known := r.Nodes[node]; known {
		return previous[Password] != password
	}
	return !slices.ContainsFunc(slices.Collect(maps.Values(r.Nodes)), func(v Values) bool { return v[Password] == password })
}

// isNewcomer reports whether a node has yet to declare its settings, as when it joins or was restored.
func (r *record) isNewcomer(node string) bool {
	values, known := r.Nodes[node]
	return !known || values[Restoring] != ""
}

// requiresPassword reports whether a node may serve clients only if it has a password.
func (r *record) requiresPassword(node string) bool {
	return r.Protected && !slices.Contains(r.Exempt, node)
}

// updateAgreement records the value of a setting if all members declare it, or if it is the first
// of a new cluster. A change of the agreed value is newer than a Set, and replaces it.
func (r *record) updateAgreement(setting *Setting, d declaration, members []string) {
	value := setting.valueIn(d.values)
	old, agreed := r.Agreed[setting.Name]
	dissents := func(id string) bool {
		values, declared := r.Nodes[id]
		return !declared || setting.valueIn(values) != value
	}
	if (agreed || !d.founding) && slices.ContainsFunc(members, dissents) {
		return
	}
	if agreed && old != value {
		delete(r.Set, setting.Name)
	}
	r.Agreed[setting.Name] = value
}
