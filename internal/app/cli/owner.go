package cli

import (
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/logdir"
)

// serviceOwner returns the owner of a data directory. ok is set only if this process runs as root and the directory
// belongs to another user, as after sudo on a machine with the deb.
func serviceOwner(dir string) (uid, gid int, ok bool) {
	info, err := os.Stat(dir)
	if err != nil || os.Geteuid() != 0 {
		return 0, 0, false
	}
	stat := info.Sys().(*syscall.Stat_t)
	return int(stat.Uid), int(stat.Gid), stat.Uid != 0
}

// passToOwner gives the files that root has created in a data directory to the directory's owner. If they stay with
// root, it prints the command that changes their owner.
func passToOwner(c *invocation, dir string) {
	if uid, gid, ok := serviceOwner(dir); ok {
		if err := chownTree(dir, uid, gid); err != nil {
			c.warn("%s; before you start the server, run: chown -R %d:%d %s", text.Escape(err.Error()), uid, gid, text.ShellWord(dir))
		}
		log := logdir.Path(dir)
		if _, err := os.Readlink(log); err == nil {
			c.warn("%s is a symbolic link, so the log still belongs to root; before you start the server, run: chown -R %d:%d %s",
				text.Escape(log), uid, gid, text.ShellWord(log+"/"))
		}
	} else if os.Geteuid() == 0 {
		fmt.Fprintf(c.log, "the files belong to root; if the server runs as another user, run: chown -R USER: %s\n", text.ShellWord(dir))
	}
}

// chownTree changes the owner of everything in dir but lost+found. It follows no link out of dir.
func chownTree(dir string, uid, gid int) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "lost+found" && entry.IsDir():
			return fs.SkipDir
		}
		return root.Lchown(path, uid, gid)
	})
}
