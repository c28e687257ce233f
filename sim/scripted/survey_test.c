/* server/member_status/survey.c: what a member concludes from the clusters that the endpoints of --join serve. */
#include "stage.h"

#include "bootstrap/join_survey.h"

/* The following functions replace bootstrap/join_survey.c at link time. */
static struct join_survey {
    join_survey_fn *on_response; /* NULL: no survey is running. */
    unsigned rounds;
    uint64_t cluster_id; /* of the next response */
    uint64_t member_id;
} running;

enum err join_survey_start(struct env *env, struct loop *loop, const struct config *config,
                           join_survey_fn *on_response, void *ctx, struct join_survey **out,
                           struct errbuf *why)
{
    assert_null(*out);
    running.on_response = on_response;
    running.rounds++;
    *out = &running;
    return ERR_OK;
}

void join_survey_free(struct join_survey **survey)
{
    running.on_response = NULL;
    *survey = NULL;
}

static void respond(void)
{
    assert_true(running.on_response != NULL);
    running.on_response(stage.server, "http://host:2379", running.cluster_id, running.member_id);
}

static bool exits_at(uint64_t cluster_id, uint64_t id)
{
    running.cluster_id = cluster_id;
    running.member_id = id;
    return stage_dies_in(respond) || !member_status_may(stage.server, MAY_RUN);
}

/* Gives the member --join and --cluster-size, and returns how many surveys it begins in that time. */
static unsigned surveys(unsigned cluster_size, unsigned ticks)
{
    stage.config->join.count = 1;
    stage.config->cluster_size = cluster_size;
    running.rounds = 0;
    stage_ticks(ticks);
    return running.rounds;
}

TEST(survey, a_member_asks_only_if_it_has_long_had_no_leader_or_leads_too_few_voters)
{
    stage_open_follower(2, NULL);
    assert_int_equal(surveys(5, 5), 0);
    fake.of[ANN].is_silent = true;
    assert_int_equal(surveys(3, 29), 0);
    assert_int_equal(surveys(3, 60), 2);
    assert_false(exits_at(7, 1));
    assert_false(exits_at(fake.options.cluster_id, 3));
    fake.of[ANN].is_silent = false;
    stage_elect(SELF);
    assert_int_equal(surveys(3, 50), 0);
    assert_int_equal(surveys(5, 1), 1);
    assert_false(exits_at(7, 1)); /* Its other voter may have been restored. */
    stage_close();
}

TEST(survey, a_waiting_member_only_logs_another_cluster)
{
    stage_open(3, NULL);
    stage_ticks(35);
    assert_true(running.on_response == NULL);
    assert_int_equal(surveys(3, 1), 1);
    for (uint64_t id = 1; id <= 3; id++) {
        assert_false(exits_at(7, id));
    }
    assert_int_equal(stage_logged("serves another cluster"), 1);
    stage_close();
}

TEST(survey, a_lone_voter_of_too_small_a_cluster_yields_to_another_unless_it_was_recovered)
{
    for (int is_forced = 0; is_forced < 2; is_forced++) {
        stage_open_leader(1, NULL);
        stage_restart(is_forced ? "--force-new-cluster" : NULL);
        assert_int_equal(surveys(3, 20), 1);
        assert_int_equal(exits_at(7, 1), !is_forced);
        assert_int_equal(strstr(stage.last_words.text, "two separate clusters") != NULL,
                         !is_forced);
        stage_close();
    }
}

TEST(survey, a_leader_that_has_not_published_itself_does_not_know_the_membership_yet)
{
    stage_open(2, NULL);
    stage.withholds_acks = true;
    stage_elect(SELF);
    assert_int_equal(surveys(5, 5), 0);
    stage_close();
}

TEST(survey, a_lone_member_yields_to_an_unknown_member_of_its_cluster_unless_it_was_recovered)
{
    for (int is_forced = 0; is_forced < 2; is_forced++) {
        stage_open_leader(1, NULL);
        stage_restart(is_forced ? "--force-new-cluster" : NULL);
        assert_int_equal(surveys(0, 20), 1);
        assert_false(exits_at(7, 1));
        assert_false(exits_at(fake.options.cluster_id, fake.of[SELF].id));
        assert_int_equal(exits_at(fake.options.cluster_id, 1), !is_forced);
        assert_int_equal(stage_logged("but is no member"), is_forced);
        stage_close();
    }
}
