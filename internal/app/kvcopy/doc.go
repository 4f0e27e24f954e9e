// Package kvcopy copies keys between a server and the files of package kvfile, for kahuna kv export and kahuna kv import.
package kvcopy
