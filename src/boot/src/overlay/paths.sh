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

# Declares the lines of a part for each symbolic link as lines for the file behind it, and notes where they went.
forward_lines() { # PART
    for added in "$work"/*"+$1"; do
        [ -e "$added" ] || continue
        select_stored "${added%+*}+path"
        note=$notes/${record##*/}
        select_link_target || continue

        mkdir -p "$notes"
        cp "${added%+*}+path" "$note+path"
        cp "$added" "$note+lines"
        echo "${record##*/}" >"$note+target"

        declare_path "$path"
        keep_other_parts
        if [ -e "$wanted+$1" ]; then sed 1d "$added" >>"$wanted+$1"; else cp "$added" "$wanted+$1"; fi
        rm "$added"
    done
}

# Returns the lines of a note to the path for which they were declared, if that path is going to lead to another file.
recall_lines() { # PART NOTE
    read -r former_target <"$2+target"
    select_stored "$2+path"
    # An earlier script has recalled them.
    [ ! -e "$record+$1" ] || return 0
    select_link_target || :
    [ "${record##*/}" != "$former_target" ] && [ -e "$records/$former_target+$1" ] || return 0

    select_stored "$records/$former_target+path"
    declare_path "$path"
    keep_other_parts
    draft=$wanted+$1
    sed 1d "$2+lines" >"$work/recalled"
    # A note is outdated after a sync that failed, or that came from release 0.8.
    [ -e "$draft" ] && find_block "$work/recalled" || return 0
    edit_draft sed "$position,${last}d"
    # The first line has only the mode and owner.
    [ "$(wc -l <"$draft")" -gt 1 ] || rm "$draft"

    select_stored "$2+path"
    declare_path "$path"
    cp "$2+lines" "$wanted+$1"
}

# Sends the lines of all parts through the links as they are going to be, because one part may replace a link to which
# another one appends. The private files of a boot, for example, arrive after the public lines.
follow_links() {
    for followed_part in $all_parts; do
        notes=$records/forwarded-$followed_part
        if carries "$followed_part" && [ -d "$notes" ]; then rm -r "$notes"; fi
        for noted in "$notes"/*+target; do
            if [ -s "$noted" ]; then recall_lines "$followed_part" "${noted%+*}"; fi
        done
        forward_lines "$followed_part"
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
