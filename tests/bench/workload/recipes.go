package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/tests/bench/load"
	"kahuna/tests/bench/recipe"
	"kahuna/tests/bench/system"
)

// Recipes returns the workloads of package recipe.
func Recipes(clients int) (all []Workload) {
	for _, r := range recipe.All {
		w := Workload{ID: r.ID, Kind: Recipe, Clients: clients, Pipeline: 1}
		if r.Watch {
			w.Clients = 1
		}
		all = append(all, w)
	}
	return all
}

// recipe returns the recipe of a workload whose kind is Recipe.
func (w Workload) recipe() recipe.Recipe {
	return recipe.All[slices.IndexFunc(recipe.All, func(r recipe.Recipe) bool { return r.ID == w.ID })]
}

// recipeDriver runs only the recipes.
type recipeDriver struct {
	connect recipe.Connect
	// warmup is the time for which Prepare runs each recipe.
	warmup time.Duration
}

// jvmWarmup lets a JVM compile the code that a recipe needs.
const jvmWarmup = 5 * time.Second

// NewRecipeDriver returns the driver of the recipes for the named system.
func NewRecipeDriver(name string, addrs []string) (Driver, error) {
	switch name {
	case system.Kahuna, system.Baseline:
		return recipeDriver{connect: recipe.Kahuna(addrs)}, nil
	case system.Etcd:
		return recipeDriver{connect: recipe.Etcd(addrs)}, nil
	case system.ZooKeeper:
		return recipeDriver{recipe.ZooKeeper(addrs), jvmWarmup}, nil
	}
	return nil, fmt.Errorf("no recipes for %q", name)
}

func (d recipeDriver) Supports(w Workload) bool { return w.Kind == Recipe }
func (d recipeDriver) Close() error             { return nil }

func (d recipeDriver) Worker(_ context.Context, w Workload, n int) (load.Worker, error) {
	return w.recipe().Worker(d.connect, n)
}

func (d recipeDriver) Prepare(ctx context.Context) error {
	if d.warmup == 0 {
		return nil
	}
	const clients = 50
	for _, w := range Recipes(clients) {
		workers, err := Workers(ctx, d, w)
		if err != nil {
			return err
		}
		result := load.Run(ctx, load.Plan{Warmup: d.warmup, Grace: setUpTimeout}, workers, load.Window{Begin: func() {}, End: func() {}})
		if result.Broken != nil {
			return fmt.Errorf("warm up with %s: %w", w.ID, result.Broken)
		}
	}
	return nil
}
