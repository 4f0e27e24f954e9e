package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// listVirtual makes go list print the directory of each package whose tests can use virtual time.
const listVirtual = `{{if and (eq .Name "main") (not .ForTest)}}{{range .Deps}}{{if eq . "testing/synctest"}}{{println $.Dir}}{{end}}{{end}}{{end}}`

// build compiles the selected tests into dir. It leaves out the packages that remain after half of the budget.
func build(ctx context.Context, o options, dir string) (tests []*test, err error) {
	began := time.Now()
	root, err := output(exec.CommandContext(ctx, "go", "env", "GOROOT"))
	if err != nil {
		return nil, err
	}
	overlay, err := writeOverlay(filepath.Join(root, "src"), dir)
	if err != nil {
		return nil, err
	}
	packages, err := output(exec.CommandContext(ctx, "go", append([]string{"list", "-test", "-f", listVirtual}, o.packages...)...))
	if err != nil {
		return nil, err
	}
	for i, pkg := range strings.FieldsFunc(packages, func(r rune) bool { return r == '\n' }) {
		binary := filepath.Join(dir, strconv.Itoa(i)+".test")
		if time.Since(began) > o.budget/2 {
			fmt.Println("no time to build", relative(pkg))
			continue
		}
		if _, err := output(exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary, pkg)); err != nil {
			return nil, err
		}
		top, _, _ := strings.Cut(o.run, "/")
		list := exec.CommandContext(ctx, binary, "-test.list", top+"()")
		list.Dir = pkg
		names, err := output(list)
		if err != nil {
			return nil, err
		}
		for name := range strings.FieldsSeq(names) {
			if strings.HasPrefix(name, "Test") {
				tests = append(tests, &test{dir: pkg, binary: binary, name: name})
			}
		}
	}
	return tests, nil
}

// output runs a command and returns its standard output.
func output(cmd *exec.Cmd) (string, error) {
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w", cmd, err)
	}
	return strings.TrimSpace(string(out)), nil
}

// relative returns the argument that names the package in dir.
func relative(dir string) string {
	wd, _ := os.Getwd()
	return strings.Replace(dir, wd, ".", 1)
}
