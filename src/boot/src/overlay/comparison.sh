# shellcheck shell=sh
# Makes the functions that apply an overlay work on copies, and compares those with the node's files.
# The copies of private files must stay in memory.
root=$(mktemp -d -p /run)
trap 'rm -rf "$root"' EXIT

label() { :; }
# The overlay may add the account itself.
chown() { command chown "$@" 2>/dev/null || :; }

copy() { # PATH
    mkdir -p "$root${1%/*}"
    if [ -d "$1" ] && [ ! -L "$1" ]; then
        mkdir -p "$root$1" && chown "$(stat -c %u:%g "$1")" "$root$1" && chmod "$(stat -c %a "$1")" "$root$1"
    elif [ -e "$1" ] || [ -L "$1" ]; then
        cp -a "$1" "$root$1"
    fi
}

compare() { # PATH IS-PRIVATE
    if [ ! -e "$1" ] && [ ! -L "$1" ]; then
        echo "new: $1"
        return
    fi
    if [ "$(readlink "$1")" != "$(readlink "$root$1")" ]; then
        echo "changed: $1"
    elif [ -f "$1" ] && [ ! -L "$1" ] && [ "$(sha256sum <"$1")" != "$(sha256sum <"$root$1")" ]; then
        echo "changed: $1"
        # The node's present file may be a secret, too.
        case $2$(stat -c %a "$1") in
            false*[4-7]) ! command -v diff >/dev/null || diff -U0 "$1" "$root$1" | sed '1,2d; /^@@/d; s/^/  /' ;;
        esac
    elif [ "$(stat -c '%a %u:%g' "$1")" != "$(stat -c '%a %u:%g' "$root$1")" ]; then
        echo "mode or owner: $1"
    fi
}
