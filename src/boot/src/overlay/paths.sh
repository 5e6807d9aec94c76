# shellcheck shell=sh disable=SC2034,SC2154
# Compares the declared paths with what the node has there, before anything is written. files.sh describes the variables.

links_max=16

# Succeeds if this script takes back the selected file, which no overlay has any more.
will_prune() { [ ! -e "$wanted+file" ] && is_obsolete && should_prune >/dev/null; }

# Succeeds if what the node has at the selected path is only seen through a link that a directory is about to replace.
is_below_obsolete_link() (
    while [ -n "${path%/*}" ]; do
        select_path "${path%/*}"
        if [ -L "$path" ] && will_prune; then return 0; fi
    done
    return 1
)

# Sets `target` to where the selected path is going to point, or fails if it is not going to be a link.
find_link_target() {
    is_own "$path" || return 1
    if [ -e "$wanted+file" ]; then
        target=$(readlink "$wanted+content") || return 1
    elif will_prune; then
        target=$(readlink "$record+original") || return 1
    else
        [ -L "$path" ] && ! is_below_obsolete_link && target=$(readlink "$path") || return 1
    fi
    case $target in /*) ;; *) target=$(readlink -m "${path%/*}/")/$target ;; esac
    target=$(realpath -ms "$target")
}

# Selects the file behind the selected path. Fails if that is no link, or one that must become a copy of its target.
select_link_target() {
    hops=0
    while find_link_target; do
        # The collective replaces these files itself, so it would not find their lines again at the target.
        if is_table || has_authority_line || may_have_own_block "$path"; then break; fi
        # Lines would not last there.
        case $target in /dev/* | /proc/* | /run/* | /sys/* | /var/run/*) break ;; esac
        [ $hops -lt $links_max ] || fail "no file was changed: $path is a loop of symbolic links"
        hops=$((hops + 1))
        select_path "$target"
    done
    [ $hops != 0 ]
}

# Declares the lines for each symbolic link as lines for the file behind it.
follow_links() {
    for part in $carried; do
        for added in "$work"/*"+$part"; do
            [ -e "$added" ] || continue
            select_stored "${added%+*}+path"
            select_link_target || continue
            declare_path "$path"
            moved=$wanted+${added##*+}
            if [ -e "$moved" ]; then sed 1d "$added" >>"$moved"; else cp "$added" "$moved"; fi
            rm "$added"
        done
    done
}

# Succeeds if this script leaves nothing of what the node has at the selected path.
will_vanish() (
    if is_directory "$path"; then
        [ -e "$record+made" ] && carries public || return 1
        for entry in "$path"/* "$path"/.[!.]* "$path"/..?*; do
            exists "$entry" || continue
            select_path "$entry"
            if is_directory "$path" && ! $prunes; then return 1; fi
            will_vanish || return 1
        done
    elif [ -e "$record+file" ]; then
        will_prune && ! exists "$record+original"
    else
        [ -e "$record+created" ] && has_carried_lines && equals "$record+lines" <"$path"
    fi
)

# Sets `conflict` to why the selected path cannot become what is wanted, or fails if it can.
find_conflict() {
    if [ -e "$wanted+directory" ]; then
        is_own "$path/" && exists "$path" && [ ! -d "$path" ] || return 1
        # The link that returns may lead to a directory.
        [ ! -L "$record+original" ] || return 1
        conflict="it is no directory on the node"
    else
        wants_file && is_own "$path" && is_directory "$path" || return 1
        conflict="it is a directory on the node"
    fi
    if will_vanish || is_below_obsolete_link; then return 1; fi
    if prunes_away; then conflict="$conflict; --prune removes it"; else conflict="$conflict; move it away there"; fi
}

prunes_away() ( prunes=true && will_vanish )

report_conflict() { fail "no file was changed: cannot write $path: $conflict"; }

check_conflicts() {
    for stored in "$work"/*+path; do
        [ -e "$stored" ] || continue
        select_stored "$stored"
        if find_conflict; then report_conflict; fi
    done
}
