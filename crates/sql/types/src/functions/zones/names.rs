//! Time zones by the names that Java gives them.

use super::Zone;

/// The abbreviations that Java 17 reads in the US locale.
const JAVAS: &str = "\
    ACDT ACST ACT ACWDT ACWST ADT AEDT AEST AFST AFT AKDT AKST ALMST ALMT AMST AMT ANAST ANAT AQTST AQTT ARST ART \
    AST AWDT AWST AZOST AZOT AZST AZT BDST BDT BNST BNT BOST BOT BRST BRT BST BTST BTT CAST CAT CCST CCT CDT CEST \
    CET CHADT CHAST CHDT CHOST CHOT CHST CHUST CHUT CIST CKHST CKT CLST CLT COST COT CST CVST CVT CXST CXT DAVST \
    DAVT DDUST DDUT EASST EAST EAT ECST ECT EDT EEST EET EGST EGT EIST EST FJST FJT FKST FKT FNST FNT GALST GALT \
    GAMST GAMT GDT GEST GET GFST GFT GHST GILST GILT GST GYST GYT HADT HAST HDT HKST HKT HOVST HOVT HST ICST ICT IDT \
    IOST IOT IRDT IRKST IRKT IRST IST JDT JST KDT KGST KGT KOSST KOST KRAST KRAT KST LHDT LHST LINST LINT MAGST MAGT \
    MARST MART MAWST MAWT MDT MEST MET MHST MHT MMST MMT MSD MSK MST MUST MUT MVST MVT MYST MYT NCST NCT NDT NFST \
    NFT NOVST NOVT NPST NPT NRST NRT NST NUST NUT NZDT NZST OMSST OMST ORAST ORAT PDT PEST PET PETST PETT PGST PGT \
    PHOST PHOT PKST PKT PMDT PMST PONST PONT PST PWST PWT PYST PYT QOSST QOST QYZST QYZT REST RET ROTST ROTT SAKST \
    SAKT SAMST SAMT SAST SBST SBT SCST SCT SDT SGST SGT SREDT SRET SRST SRT SST SYOST SYOT TAHST TAHT TFST TFT TJST \
    TJT TKST TKT TLST TLT TMST TMT TOST TOT TRST TRT TVST TVT ULAST ULAT UTC UYST UYT UZST UZT VEST VET VLAST VLAT \
    VOSST VOST VUST VUT WAKST WAKT WAST WAT WEST WET WFST WFT WGST WGT WIB WIST WIT WITA WSDT WSST XJDT XJT YAKST \
    YAKT YEKST YEKT";

/// A zone that is an argument. Here `PST` is Los Angeles, with its summer time.
pub(in crate::functions) fn named(name: &str) -> Option<Zone> {
    Zone::named(region(name)).or_else(|| abbreviation(name))
}

/// A zone that is written behind a time. Here `PST` is eight hours behind UTC all year.
pub(in crate::functions) fn in_text(name: &str) -> Option<Zone> {
    abbreviation(name).or_else(|| Zone::named(name))
}

/// Whether Java finds an abbreviation at the start of a name.
pub(in crate::functions) fn is_javas(name: &str) -> bool {
    JAVAS.split(' ').any(|known| name.get(..known.len()).is_some_and(|start| start.eq_ignore_ascii_case(known)))
}

/// Resolves Java's three-letter zone IDs.
fn region(name: &str) -> &str {
    match name {
        "ACT" => "Australia/Darwin",
        "AET" => "Australia/Sydney",
        "AGT" => "America/Argentina/Buenos_Aires",
        "ART" => "Africa/Cairo",
        "AST" => "America/Anchorage",
        "BET" => "America/Sao_Paulo",
        "BST" => "Asia/Dhaka",
        "CAT" => "Africa/Harare",
        "CNT" => "America/St_Johns",
        "CST" => "America/Chicago",
        "CTT" => "Asia/Shanghai",
        "EAT" => "Africa/Addis_Ababa",
        "ECT" => "Europe/Paris",
        "IET" => "America/Indiana/Indianapolis",
        "IST" => "Asia/Kolkata",
        "JST" => "Asia/Tokyo",
        "MIT" => "Pacific/Apia",
        "NET" => "Asia/Yerevan",
        "NST" => "Pacific/Auckland",
        "PLT" => "Asia/Karachi",
        "PNT" => "America/Phoenix",
        "PRT" => "America/Puerto_Rico",
        "PST" => "America/Los_Angeles",
        "SST" => "Pacific/Guadalcanal",
        "VST" => "Asia/Ho_Chi_Minh",
        _ => name,
    }
}

/// The common abbreviations. `IST` is left out, because it is in use for three offsets.
fn abbreviation(name: &str) -> Option<Zone> {
    let hours = match name.to_ascii_uppercase().as_str() {
        "HST" => -10,
        "AKST" => -9,
        "PST" | "AKDT" => -8,
        "MST" | "PDT" => -7,
        "CST" | "MDT" => -6,
        "EST" | "CDT" => -5,
        "EDT" => -4,
        "Z" | "UT" | "UTC" | "GMT" | "WET" => 0,
        "CET" | "WEST" | "BST" => 1,
        "EET" | "CEST" => 2,
        "MSK" | "EEST" => 3,
        "HKT" | "SGT" => 8,
        "JST" | "KST" => 9,
        "AEST" => 10,
        "AEDT" => 11,
        "NZST" => 12,
        "NZDT" => 13,
        _ => return None,
    };
    Some(Zone::fixed(hours * 60))
}
