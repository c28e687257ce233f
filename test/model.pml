/* Macros that all Promela models share. test/README.md explains the models, and test/e2e/project/models_test.py runs them.
 *
 * A model is one process whose loop lists every step that any member, disk or client can take. A step is an inline
 * that begins with its guard, and runs atomically. Spin tries the steps in every possible order.
 *
 * One compiled verifier serves all searches of a model. In its environment, PLANTED=name switches a bug on, and
 * PROPERTY=name ignores all other properties. */

#define MEMBERS 3
#define NONE MEMBERS /* no member */

/* A limit of the search, in CI and in the long job. */
#ifdef LONG
#define BOUND(quick, long) (long)
#else
#define BOUND(quick, long) (quick)
#endif

c_code {
    extern void (*uerror)(char *); /* The verifier reports an error with it. */

    static int is_chosen(const char *variable, const char *name)
    {
        return getenv(variable) != NULL && strcmp(getenv(variable), name) == 0;
    }

    static void violate(char *property)
    {
        if (getenv("PROPERTY") == NULL || is_chosen("PROPERTY", property)) {
            printf("violated: %s\n", property);
            uerror(property);
        }
    }
}

/* Declares a bug of planted.h, and the property that it must violate. */
#define FINDS(bug, property)                                        \
    c_code {                                                        \
        static int planted_##bug;                                   \
        __attribute__((constructor)) static void choose_##bug(void) \
        {                                                           \
            planted_##bug = is_chosen("PLANTED", #bug);             \
        }                                                           \
    }

#define PLANTED(bug) c_expr { planted_##bug }

/* Asserts a named property. */
#define CHECK(property, condition)                   \
    if                                               \
    :: (condition)                                   \
    :: else -> c_code { violate(#property); }        \
    fi

/* Names a situation that the search must reach, because the properties would hold trivially without it. */
#define REACH(situation, condition)                                                                   \
    if                                                                                                \
    :: (condition) -> c_code { static int seen; if (!seen) { seen = puts("reached: " #situation); } } \
    :: else                                                                                           \
    fi

/* Options of a model's loop. A counterexample prints the calls. */
#define STEP(call) :: d_step { call; printf(#call); printf("\n") }
#define EACH_MEMBER(step) STEP(step(0)) STEP(step(1)) STEP(step(2))
#define EACH_PAIR(step) STEP(step(0, 1)) STEP(step(0, 2)) STEP(step(1, 0)) STEP(step(1, 2)) STEP(step(2, 0)) STEP(step(2, 1))

#define MAX(a, b) ((a) > (b) -> (a) : (b))

/* Sets are bit masks. */
#define BIT(n) (1 << (n))
#define INCLUDES(set, subset) (((subset) & ~(set)) == 0)
