# shellcheck shell=sh disable=SC2154
# Replaces the functions of files.sh that change the node with ones that print what would change.

open_records() {
    if [ -d "$records" ]; then cp -a "$records" "$work/records"; else mkdir "$work/records"; fi
    real_records=$records records=$work/records
}

# The overlay may add the account itself.
chown() { command chown "$@" 2>/dev/null || :; }

permissions_of() { stat -L -c '%a %u:%g' "$1"; }

# Prints a file without the differences that do not count: the collective's own lines, and the order of a table.
comparable() { # FILE
    if is_table; then
        sort "$1"
    elif has_authority_line; then
        filter -v ' collective-ca$' "$1"
    elif has_own_block "$path"; then
        without_own_block <"$1"
    else
        cat "$1"
    fi
}

may_show_lines() {
    for prefix in "$wanted" "$real_records/${record##*/}"; do
        if [ -e "$prefix+private" ] || grep -qs '^private' "$prefix+file"; then return 1; fi
    done
    # The node's present file may be a secret, too.
    case $(stat -c %a "$path"):$(stat -c %a "$draft") in *[4-7]:*[4-7]) ;; *) return 1 ;; esac
    command -v diff >/dev/null
}

install_draft() {
    if ! exists "$path"; then
        echo "new: $path"
    elif is_directory "$path" || [ "$(readlink "$path")" != "$(readlink "$draft")" ]; then
        echo "changed: $path"
    elif [ ! -L "$path" ]; then
        compare_contents
    fi
}

compare_contents() {
    comparable "$path" >"$work/present"
    if ! comparable "$draft" | equals "$work/present"; then
        echo "changed: $path"
        if may_show_lines; then comparable "$draft" | diff -U0 "$work/present" - | sed '1,2d; /^@@/d; s/^/  /'; fi
    elif ! has_authority_line && [ "$(permissions_of "$path")" != "$(permissions_of "$draft")" ]; then
        echo "mode or owner: $path"
    fi
}

remove_file() { echo "to be removed: $path"; }

install_directory() { # MODE OWNER
    mkdir "$wanted+example"
    set_permissions "$wanted+example" "$1" "$2"
    if [ ! -d "$path" ]; then
        echo "new: $path"
    elif [ "$(permissions_of "$path")" != "$(permissions_of "$wanted+example")" ]; then
        echo "mode or owner: $path"
    fi
}

remove_directory() { :; }

report_conflict() { echo "conflict: $path (a sync fails, because $conflict)"; }

restore_root_hash() { echo "to be removed: the root password"; }
