# shellcheck shell=sh disable=SC2034,SC2154
# Makes the node's files match its overlays, and records what it has written so that a later sync can take that back.
#
# A script first declares all that is wanted, with `put`, `add_lines`, `link` and `directory`, and then calls `apply`.
# That builds a draft of each file in memory, and replaces the file with it in one step.
#
# The files come in parts: `network` only at boot, `public`, and `private` only over SSH. A script withdraws nothing
# from a part that it does not carry.
#
# For the selected `path`, the names of the files that describe it begin with `$wanted` and `$record`, and end in:
#
#   +path       the path itself
#   +file       the part that replaces the file; the wanted +content is the replacement
#   +original   what it has replaced, if anything; +unknown if that may have come from an overlay, too
#   +PART       a line with a mode and owner, and then the lines that this part adds
#   +lines      all added lines; +locked are those that were generated for /etc/shadow
#   +base       the file without them; +created if there was none, and +link if it was a symbolic link
#   +kept       the wanted lines include the recorded ones of the parts that this script does not carry
#   +directory  a wanted directory; the record has the permissions with which it was +made, or its +former ones
#
# The directory forwarded-PART of the record has a note on each symbolic link to which that part appends: its +path, the
# +lines, and the key of the +target that has received them.
records=/var/lib/collective-node/overlay
all_parts='network public private'
line_records="$all_parts lines locked base created link"
prunes=false
# The new /etc/passwd, if overlays add to it.
added_accounts=
# The files that have not got their private lines.
omitted=

# Opens the record. A node that release 0.6 has booted has none until its first sync with all parts.
begin() { # THE PARTS THAT THIS SCRIPT CARRIES
    carried=" $* "
    is_own $records/complete || records=/run/collective-overlay
    open_records
    if [ -e $records/complete ] || carries network; then is_recorded=true; else is_recorded=false; fi
}

open_records() {
    mkdir -p $records
    chmod 700 $records
    exec 9<$records
    if command -v flock >/dev/null; then flock -w 100 9 || fail "another sync is still running on the node"; fi
}

carries() { case $carried in *" $1 "*) ;; *) return 1 ;; esac }

# Selects a path. Its key begins with its depth, so that a directory sorts before its entries.
select_path() { # PATH
    path=$1 rest=$1 key='' depth=1000
    while [ "$rest" != "${rest%/*}" ]; do
        key=%${rest##*/}$key rest=${rest%/*} depth=$((depth + 1))
    done
    case ${#path}:$path in
        [0-9][0-9][0-9]* | *:*[!A-Za-z0-9/._-]*) key=$(printf %s "$path" | sha256sum | cut -c-32) ;;
    esac
    wanted=$work/$depth$key record=$records/$depth$key
}

select_stored() { # A FILE THAT ENDS IN +path
    path='' key=${1##*/}
    while IFS= read -r line; do path=${path:+$path$newline}$line; done <"$1"
    wanted=$work/${key%+path} record=$records/${key%+path}
}

declare_path() { select_path "$1" && printf '%s\n' "$path" >"$wanted+path"; }

# Declares a file, with the base64 text on stdin.
put() { # PATH MODE OWNER
    declare_path "$1"
    printf '%s\n' "$part $2 $3" >"$wanted+file"
    base64 -d >"$wanted+content"
}

link() { # PATH TARGET
    declare_path "$1"
    echo "$part" >"$wanted+file"
    ln -sT -- "$2" "$wanted+content"
}

# Declares lines to add, with the base64 text on stdin.
add_lines() { # PATH MODE OWNER
    declare_path "$1"
    { printf '%s\n' "$2 $3" && base64 -d | tr -d '\r' | filter ''; } >"$wanted+$part"
}

directory() { # PATH MODE OWNER IS-ENFORCED
    declare_path "$1"
    printf '%s\n' "$part $4 $2 $3" >"$wanted+directory"
}

# Passes the draft through a command. It keeps its mode and owner.
edit_draft() { # COMMAND...
    "$@" <"$draft" >"$work/edited"
    cat "$work/edited" >"$draft"
}

set_permissions() { # FILE MODE OWNER
    [ "$3" = root:root ] || chown -- "$3" "$1" || fail "cannot give $path to $3"
    chmod "$2" "$1"
}

# Starts the draft as the node's file without all that was added to it.
read_present_file() {
    if ! exists "$path" || is_directory "$path"; then return 0; fi
    cp -a "$path" "$draft"
    [ ! -L "$draft" ] || return 0
    [ "$path" != /etc/fstab ] || remove_system_mounts "$draft"
    if has_own_block "$path"; then
        edit_draft without_own_block
        [ -s "$draft" ] || { rm "$draft" && return; }
    fi
    [ ! -e "$record+lines" ] || remove_added_lines
}

use_replacement() {
    read -r part mode owner <"$wanted+file"
    [ -L "$wanted+content" ] || set_permissions "$wanted+content" "$mode" "$owner"
    if [ ! -e "$record+file" ]; then
        forget original unknown
        read_present_file
        require_intact
        if exists "$draft" && $is_recorded; then
            cp -a "$draft" "$record+original"
        elif exists "$draft" && [ "$path" != "$trusted_hosts" ]; then
            : >"$record+unknown"
        fi
    fi
    echo "$part" >"$record+file"
    draft=$wanted+content position=
}

is_obsolete() { [ -e "$record+file" ] && read -r part <"$record+file" && carries "$part"; }

# Decides whether a file that no overlay has any more goes now, and tells the user.
should_prune() {
    if [ -e "$record+unknown" ] && [ ! -e "$wanted+directory" ] && exists "$path"; then
        echo "obsolete: $path (kept, because it is older than the node's record and may belong to the image)"
        return 1
    fi
    # Trust ends at once, and a wanted directory needs the place.
    if $prunes || [ "$path" = "$trusted_hosts" ] || [ -e "$wanted+directory" ]; then return 0; fi
    if exists "$record+original"; then
        echo "obsolete: $path (--prune restores the original)"
    elif exists "$path"; then
        echo "obsolete: $path (--prune removes it)"
    fi
    return 1
}

needs_shadow_rows() { [ "$path" = /etc/shadow ] && [ -n "$added_accounts" ] && [ -e "$path" ]; }

wants_lines() { [ -e "$wanted+network" ] || [ -e "$wanted+public" ] || [ -e "$wanted+private" ] || needs_shadow_rows; }

wants_file() { [ -e "$wanted+file" ] || wants_lines; }

has_carried_lines() {
    for part in $carried locked; do
        [ ! -e "$record+$part" ] || return 0
    done
    # `recall_lines` may have taken away the last lines of another part.
    [ -e "$wanted+kept" ] && [ -e "$record+lines" ]
}

# Declares the recorded lines of the parts that this script does not carry, once for each path.
keep_other_parts() {
    [ ! -e "$wanted+kept" ] || return 0
    for part in $all_parts; do
        if carries "$part" || [ ! -e "$record+$part" ]; then continue; fi
        cp "$record+$part" "$wanted+$part"
        : >"$wanted+kept"
    done
}

forget() { # SUFFIX...
    for suffix; do
        if exists "$record+$suffix"; then rm "$record+$suffix"; fi
    done
}

# Brings the selected file or link up to date.
update_file() {
    wants_file || is_obsolete || has_carried_lines || return 0
    may_write "$path" || return 0
    printf '%s\n' "$path" >"$record+path"
    draft=$wanted+draft position='' is_pruned=false
    if [ -e "$wanted+file" ]; then
        use_replacement
    elif is_obsolete && should_prune; then
        is_pruned=true
        if exists "$record+original"; then cp -a "$record+original" "$draft"; fi
    elif wants_lines || has_carried_lines; then
        read_present_file
    else
        return 0
    fi
    keep_other_parts
    omit_exposed_lines
    if wants_lines; then add_wanted_lines; fi
    [ "$path" != /etc/fstab ] || keep_system_mounts
    commit_draft
}

# Gives the draft of fstab the present one's lines for the system's own disk.
keep_system_mounts() {
    [ ! -L "$draft" ] || return 0
    remove_system_mounts "$draft"
    [ -f /etc/fstab ] || return 0
    filter -E "$system_mounts" /etc/fstab >"$work/mounts"
    [ -s "$work/mounts" ] || return 0
    : >>"$draft"
    edit_draft cat "$work/mounts" -
}

# Installs the draft with its record. All that needs space comes first, so that a full disk leaves both as they were.
commit_draft() {
    require_intact
    for suffix in $line_records; do
        if exists "$wanted+$suffix"; then cp -aT --remove-destination "$wanted+$suffix" "$record+$suffix$new"; fi
    done
    if exists "$draft"; then
        install_draft
    elif exists "$path" && ! is_directory "$path"; then
        remove_file
    fi
    for suffix in $line_records; do
        if exists "$wanted+$suffix"; then mv -fT "$record+$suffix$new" "$record+$suffix"; else forget "$suffix"; fi
    done
    if $is_pruned; then forget file original unknown; fi
}

install_draft() {
    # `check_conflicts` does not cover an original that returns.
    ! is_directory "$path" || fail "cannot write $path: it is a directory on the node"
    replace_file "$path" "$draft"
    if $is_pruned; then echo "restored: $path"; fi
}

remove_file() {
    rm "$path"
    echo "removed: $path"
}

install_directory() { # MODE OWNER
    [ -d "$path" ] || mkdir -p "$path"
    chown -- "$2" "$path"
    chmod "$1" "$path"
    label "$path"
}

remove_directory() { rmdir "$path" 2>/dev/null; }

restore_permissions() {
    read -r mode owner <"$record+former"
    [ ! -d "$path" ] || install_directory "$mode" "$owner"
    forget former
}

update_directory() {
    read -r part is_enforced mode owner <"$wanted+directory"
    if $is_enforced; then may_write "$path/" || return 0; else is_own "$path/" || return 0; fi
    # Without this file, no sync looks at the record.
    [ "$part" != public ] || printf '%s\n' "$path" >"$record+path"
    made=
    [ ! -e "$record+made" ] || read -r made <"$record+made"
    if [ ! -d "$path" ] || [ -n "$made" ]; then
        # A service may have taken the directory over, which only a change of the overlay overrides.
        if [ ! -d "$path" ] || $is_enforced || [ "$made" != "$mode $owner" ]; then
            install_directory "$mode" "$owner"
        fi
        printf '%s\n' "$mode $owner" >"$record+made"
    elif $is_enforced; then
        [ -e "$record+former" ] || stat -L -c '00%a %u:%g' "$path" >"$record+former"
        install_directory "$mode" "$owner"
    elif [ -e "$record+former" ]; then
        restore_permissions
    fi
}

withdraw_directory() {
    [ -e "$record+made" ] || [ -e "$record+former" ] || return 0
    is_own "$path/" || return 0
    if [ -e "$record+former" ] && $prunes; then
        restore_permissions
    elif [ -e "$record+former" ]; then
        echo "obsolete: $path/ (--prune restores its mode and owner)"
    elif ! is_directory "$path"; then
        forget made
    elif $prunes || wants_file; then
        # It stays for as long as it holds other files.
        if remove_directory; then forget made; fi
    elif [ -z "$(ls -A "$path")" ]; then
        echo "obsolete: $path/ (--prune removes it)"
    fi
}

is_account_file() { case $path in /etc/group | /etc/passwd | /etc/shadow) ;; *) return 1 ;; esac }

update_accounts() {
    select_path /etc/group
    update_file
    select_path /etc/passwd
    draft=$path
    update_file
    [ ! -e "$record+lines" ] || added_accounts=$draft
    select_path /etc/shadow
    update_file
}

withdraw_unwanted() {
    for stored in $(printf '%s\n' "$records"/*+path | sort -r); do
        [ -e "$stored" ] || continue
        select_stored "$stored"
        if ! is_account_file && ! wants_file; then update_file; fi
        if carries public && [ ! -e "$wanted+directory" ]; then withdraw_directory; fi
        for suffix in file lines made former; do
            [ ! -e "$record+$suffix" ] || continue 2
        done
        [ -e "$wanted+path" ] || forget path
    done
}

apply() {
    require_intact
    follow_links
    check_conflicts
    # The other files may belong to accounts that these define.
    update_accounts
    withdraw_unwanted
    for stored in "$work"/*+path; do
        [ -e "$stored" ] || continue
        select_stored "$stored"
        if [ -e "$wanted+directory" ]; then
            update_directory
        elif ! is_account_file; then
            update_file
        fi
    done
    if ! $is_recorded && carries public; then
        echo "no record of earlier overlays: what was removed from them stays until the node is deployed again"
    fi
    if carries network || { carries public && carries private; }; then : >$records/complete; fi
}
