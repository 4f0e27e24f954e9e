#!/bin/sh
# Settings from git: applies FILE of the checked-out commit to the keys under PREFIX. Run it in any clone or CI job.
#
#   apply-settings.sh PREFIX FILE
#
# The key applied/PREFIX has the commit and the file that were last applied, so a restore takes it back together with the settings.
# A job for an older commit changes nothing, and exits with 0. A job exits with 1 if its commit is on another branch, or if
# it would overwrite a manual change.
set -eu
prefix=${1:?give the prefix} file=${2:?give the file}

# The outer call repeats the inner one after a failed node or a lost lock, which is harmless.
if [ -z "${APPLY_SETTINGS_LOCKED:-}" ]; then
	while :; do
		APPLY_SETTINGS_LOCKED=1 kahuna lock "apply:$prefix" --wait forever -- sh "$0" "$@" && exit
		code=$?
		case $code in
		69 | 74) sleep 1 ;;
		*) exit $code ;;
		esac
	done
fi

record=applied/${prefix%/} commit=$(git rev-parse HEAD)
version=$commit:$(git ls-files --full-name --error-unmatch -- "$file")
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
git show "$version" >"$work/new"
# The first application has an empty base, so it overwrites no key that exists with another value.
printf '{"kahuna-export":1}\n{"kahuna-export-end":true}\n' >"$work/base"
if base=$(kahuna kv get "$record" 2>"$work/error"); then
	applied=${base%%:*}
	# A CI job may have cloned only its own commit, or have done so before the applied one existed.
	[ "$(git rev-parse --is-shallow-repository)" = false ] || git fetch -q --unshallow
	git cat-file -e "$applied^{commit}" 2>/dev/null || git fetch -q origin "$applied"
	if ! git merge-base --is-ancestor "$applied" "$commit"; then
		echo "apply-settings: $commit does not contain the applied commit $applied; nothing was changed" >&2
		git merge-base --is-ancestor "$commit" "$applied"
		exit
	fi
	git show "$base" >"$work/base"
else
	code=$?
	[ $code = 1 ] || { cat "$work/error" >&2 && exit $code; }
fi
kahuna kv import --replace "$prefix" --base "$work/base" --if-held "$work/new"
kahuna kv set "$record" "$version" --if-held >/dev/null || exit $(($? == 1 ? 74 : $?))
