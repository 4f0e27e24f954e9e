package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/recipe"
	"kahuna/tests/bench/system"
)

// Recipes returns the workloads of recipe.All.
func Recipes(clients int) []Workload { return ofRecipes(recipe.All, clients) }

// Calls returns the workloads of recipe.Calls.
func Calls(clients int) []Workload { return ofRecipes(recipe.Calls, clients) }

func ofRecipes(recipes []recipe.Recipe, clients int) (all []Workload) {
	for _, r := range recipes {
		w := Workload{ID: r.ID, Kind: Recipe, Clients: cmp.Or(r.Clients, clients), Pipeline: 1}
		if r.Watch {
			w.Clients = 1
		}
		all = append(all, w)
	}
	return all
}

// recipe returns the recipe of a workload whose kind is Recipe.
func (w Workload) recipe() recipe.Recipe {
	all := slices.Concat(recipe.All, recipe.Calls)
	return all[slices.IndexFunc(all, func(r recipe.Recipe) bool { return r.ID == w.ID })]
}

// Paced reports whether the workload limits its own rate, so that only its latency shows a system's speed.
func (w Workload) Paced() bool { return w.Kind == Recipe && w.recipe().Watch }

// recipeDriver runs only the recipes. Their workers create the keys that they need.
type recipeDriver struct{ connect recipe.Connect }

// NewRecipeDriver returns the driver of the recipes for the named system.
func NewRecipeDriver(name string, addrs []string) (Driver, error) {
	connect, err := connector(name, addrs)
	return recipeDriver{connect}, err
}

// connector returns the function that opens sessions of the named system.
func connector(name string, addrs []string) (recipe.Connect, error) {
	switch name {
	case system.Kahuna, system.Baseline:
		return recipe.Kahuna(addrs), nil
	case system.Etcd:
		return recipe.Etcd(addrs), nil
	case system.ZooKeeper:
		return recipe.ZooKeeper(addrs), nil
	}
	return nil, fmt.Errorf("no recipes for %q", name)
}

func (d recipeDriver) Supports(w Workload) bool      { return w.Kind == Recipe }
func (d recipeDriver) Prepare(context.Context) error { return nil }
func (d recipeDriver) Close() error                  { return nil }

func (d recipeDriver) Worker(_ context.Context, w Workload, n int) (load.Worker, error) {
	return w.recipe().Worker(d.connect, n)
}
