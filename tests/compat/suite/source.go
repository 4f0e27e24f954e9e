package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// redisVersion is the release that patches and expected.txt are written for.
const redisVersion = "7.0.15"

// aptSource unpacks the upstream sources of the redis package under dir and returns their path.
func aptSource(dir string) (string, error) {
	const advice = "enable deb-src entries that provide Redis " + redisVersion +
		" (Debian 12) and run apt-get update, or pass -source DIR"
	cmd := exec.Command("apt-get", "source", "--download-only", "redis")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("apt-get source redis: %w; %s\n%s", err, advice, out)
	}
	archive := filepath.Join(dir, "redis_"+redisVersion+".orig.tar.gz")
	if _, err := os.Stat(archive); err != nil {
		return "", errors.New("apt-get source provides another version of Redis; " + advice)
	}
	if out, err := exec.Command("tar", "-xzf", archive, "-C", dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("unpack %s: %w\n%s", archive, err, out)
	}
	return filepath.Join(dir, "redis-"+redisVersion), nil
}

// copySuite copies the test suite from the Redis sources in src to root and patches the copy.
func copySuite(src, root string) error {
	runtest, err := os.ReadFile(filepath.Join(src, "runtest"))
	if err != nil {
		return fmt.Errorf("%s does not hold the sources of Redis %s: %w", src, redisVersion, err)
	}
	if err := os.CopyFS(filepath.Join(root, "tests"), os.DirFS(filepath.Join(src, "tests"))); err != nil {
		return err
	}
	for _, p := range patches {
		if err := p.apply(root); err != nil {
			return fmt.Errorf("patch the suite, which must be that of Redis %s: %w", redisVersion, err)
		}
	}
	return os.WriteFile(filepath.Join(root, "runtest"), runtest, 0o755)
}
