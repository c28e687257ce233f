/* Raft as the layers above it see it. The models of resubmitted proposals and of leases include this file.
 *
 * Each term has one leader, and a deposed leader continues until it notices. `log` holds only the entries that will
 * be committed: whether an entry is lost is decided when it is appended. Members may apply an entry from then on,
 * which includes every real schedule. The includer defines TERMS and ENTRIES.
 *
 * server/apply_ahead.pml and server/background/members/election.pml check these guarantees. */

#define TERM_START 0 /* the empty entry of a new leader */

byte term[MEMBERS] = 1;
bool leads[MEMBERS];
byte newest_term = 1;
byte lasting_term = 1; /* The entries of this term's leader will be committed; 0: those of none. */

byte log[ENTRIES];
byte log_term[ENTRIES];
byte length;

/* One entry is reserved for each election. */
#define HAS_ROOM (length + TERMS - newest_term < ENTRIES)
#define LASTS(m) (term[m] == lasting_term)

inline append(m, value) {
    if
    :: LASTS(m) ->
        log[length] = value;
        log_term[length] = lasting_term;
        length++
    :: else
    fi
}

/* A leader that commits nothing leaves its predecessor's entries a chance. */
inline elect(m, commits) {
    newest_term++;
    term[m] = newest_term;
    leads[m] = true;
    lasting_term = (commits -> newest_term : lasting_term);
    append(m, TERM_START)
}

inline lose_later_entries() {
    lasting_term != 0 ->
    lasting_term = 0
}
